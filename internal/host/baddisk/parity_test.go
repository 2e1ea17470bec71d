package baddisk

import (
	"bytes"
	"math/rand/v2"
	"testing"
)

const someSeed = 7

// guarded returns a file of two stripes and a part, and its guards. It writes and saves in pieces of many sizes.
func guarded() (file, guards []byte) {
	file = make([]byte, 2*StripeBytes+5000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(file)
	guards = make([]byte, 3*GuardBytes)
	var p Parity
	p.Reset(someSeed)
	rest := file
	for _, n := range []int{1, 511, 700, StripeBytes - 1212, 3, StripeBytes + 100, 4897} {
		_, _ = p.Write(rest[:n])
		p.Take(func(changed []byte, offset int64) { copy(guards[offset:], changed) })
		rest = rest[n:]
	}
	return file, guards
}

func TestAnyRunOfFifteenSectorsIsRestored(t *testing.T) {
	file, guards := guarded()
	for from := 0; from < len(file); from += 4099 {
		damaged := bytes.Clone(file)
		clear(damaged[from:min(from+15*sectorBytes, len(file))])
		if r := Restore(damaged, guards, someSeed); !bytes.Equal(r.Bytes, file) || r.FirstLost(0) != len(file) {
			t.Fatalf("zeros at %d are not restored", from)
		}
	}
	if r := Restore(file[:len(file)-6000], guards, someSeed); !bytes.Equal(r.Bytes, file) {
		t.Error("the file's end is not restored")
	}
}

func TestLargerDamageLosesOnlyItsSectors(t *testing.T) {
	file, guards := guarded()
	damaged := bytes.Clone(file)
	clear(damaged[10*sectorBytes+5 : 27*sectorBytes+5]) // The sectors 10 and 26 share a column, and so do 11 and 27.
	r := Restore(damaged, guards, someSeed)
	for at := 0; at < len(file); at += sectorBytes {
		sector := at / sectorBytes
		want := sector == 10 || sector == 11 || sector == 26 || sector == 27
		if isLost := r.FirstLost(at) == at; isLost != want || (!isLost && r.Bytes[at+9] != file[at+9]) {
			t.Fatalf("sector %d is lost: %t, want %t", sector, isLost, want)
		}
	}
}

func TestBadGuardsVouchForNoWrongByte(t *testing.T) {
	file, guards := guarded()
	damaged := bytes.Clone(file)
	damaged[StripeBytes+100]++
	garbage := bytes.Repeat([]byte{0xff}, len(guards))
	wrongColumn := bytes.Clone(guards)
	wrongColumn[GuardBytes+columnsOffset]++
	for name, r := range map[string]Restored{
		"absent": Restore(damaged, nil, someSeed), "short": Restore(damaged, guards[:2*GuardBytes-1], someSeed),
		"zeroed": Restore(damaged[:StripeBytes+200], make([]byte, len(guards)), someSeed), "garbage": Restore(damaged, garbage, someSeed),
		"foreign": Restore(damaged, guards, someSeed+1), "wrong in a column": Restore(damaged, wrongColumn, someSeed),
	} {
		if r.FirstLost(StripeBytes) != StripeBytes || !bytes.Equal(r.Bytes[:StripeBytes+200], damaged[:StripeBytes+200]) {
			t.Errorf("guards that are %s have changed a byte, or vouch for the damaged one", name)
		}
	}
}

func BenchmarkParity(b *testing.B) {
	var p Parity
	piece := make([]byte, 64<<10+100)
	b.SetBytes(int64(len(piece)))
	b.ReportAllocs()
	for b.Loop() {
		_, _ = p.Write(piece)
		p.Take(func([]byte, int64) {})
	}
}

// marked returns a file whose last sector nobody has verified, with a message at each multiple of 300 bytes.
func marked() (file []byte, p *Parity) {
	file, _ = guarded()
	p = new(Parity)
	p.Reset(someSeed)
	_, _ = p.Write(file[:len(file)-1])
	for at := 0; at < len(file); at += 300 {
		p.Mark(int64(at), 1<<37+uint64(at))
	}
	p.Doubt(int64(len(file)-2), int64(len(file)-1))
	_, _ = p.Write(file[len(file)-1:])
	return file, p
}

func guardsOf(p *Parity) (guards []byte) {
	p.Take(func(all []byte, _ int64) { guards = bytes.Clone(all) })
	return guards
}

func TestTheFirstMarkBehindDamageIsFound(t *testing.T) {
	file, p := marked()
	guards := guardsOf(p)
	clear(file[StripeBytes : StripeBytes+40*sectorBytes])
	guards[GuardBytes+sumsOffset+40*rowBytes+6]++ // This mark of a sound sector must not count either.
	restored := Restore(file, guards, someSeed)
	var again Parity
	again.Reset(someSeed)
	again.WriteRestored(restored)
	for _, r := range []Restored{restored, Restore(restored.Bytes, guardsOf(&again), someSeed)} {
		const start, want = 1000, (StripeBytes + 41*sectorBytes + 299) / 300 * 300
		r = r.Part(start, len(file))
		if at, tag, found := r.NextMark(r.FirstLost(0)); !found || start+at != want || tag != 1<<37+want {
			t.Errorf("got the mark %x at %d (found: %t), want that at %d", tag, start+at, found, want)
		}
	}
}

func TestAnUnverifiedSectorIsRestoredButNotVouchedFor(t *testing.T) {
	file, p := marked()
	damaged := bytes.Clone(file)
	damaged[len(file)-5]++
	r := Restore(damaged, guardsOf(p), someSeed)
	if want := len(file) / sectorBytes * sectorBytes; !bytes.Equal(r.Bytes, file) || r.FirstLost(0) != want {
		t.Errorf("got %d sound bytes, want %d, and the whole file restored", r.FirstLost(0), want)
	}
}

func TestALostSectorKeepsItsTagUnlessItsRowIsDamaged(t *testing.T) {
	file, _ := guarded()
	var p Parity
	p.Reset(someSeed)
	_, _ = p.Write(file[:40*sectorBytes+100]) // The last sector is short.
	for sector := range int64(41) {
		p.Mark(sector*sectorBytes+7, 0)
		p.Retag(sector*sectorBytes, uint64(sector)+100)
	}
	guards := guardsOf(&p)
	guards[sumsOffset+3*rowBytes+6]++
	r := Restore(make([]byte, 42*sectorBytes), guards, someSeed)
	for sector := range 42 {
		end, tag, isKnown := r.Sector(sector * sectorBytes)
		if want := sector%columns != 3 && sector < 41; isKnown != want || (want && tag != uint64(sector)+100) || end != (sector+1)*sectorBytes {
			t.Errorf("sector %d ends at %d, and has the tag %d (known: %t, want %t)", sector, end, tag, isKnown, want)
		}
	}
	if _, _, found := r.NextMark(0); found {
		t.Error("NextMark has returned the mark of a lost sector")
	}
}

func TestPackedCopiesFillEachOther(t *testing.T) {
	file, p := marked()
	guards := guardsOf(p)
	const start, end = 1000, 2 * StripeBytes
	without := func(first, next int) Restored {
		damaged := bytes.Clone(file)
		clear(damaged[first*sectorBytes : next*sectorBytes])
		return Restore(damaged, guards, someSeed).Part(start, end)
	}
	own, packed := without(10, 110), without(100, 200).Pack(someSeed)
	for name, wrong := range map[string]Restored{
		"another seed": Unpack(packed, someSeed+1), "a short one": Unpack(packed[:len(packed)-1], someSeed),
		"a wrong head": Unpack(append([]byte{packed[0] - 1}, packed[1:]...), someSeed),
	} {
		if own.Fill(0, wrong) {
			t.Fatalf("%s has vouched for some bytes", name)
		}
	}
	other := Unpack(packed, someSeed)
	if !own.Fill(0, other) || own.Fill(0, other) {
		t.Fatal("want a gain from the first Fill, and none from the second")
	}
	from, to := 100*sectorBytes-start, 110*sectorBytes-start
	if own.FirstLost(0) != from || own.firstSound(from) != to || own.FirstLost(to) != len(own.Bytes) || !bytes.Equal(own.Bytes[:from], file[start:][:from]) {
		t.Errorf("got the lost bytes %v, want only the sectors 100 to 109", own.lost)
	}
	if at, tag, _ := own.NextMark(20*sectorBytes - start); start+at != 10500 || tag != 1<<37+10500 {
		t.Errorf("got the mark %x at %d, want the other copy's at 10500", tag, start+at)
	}
}
