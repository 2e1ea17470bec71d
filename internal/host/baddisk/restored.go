package baddisk

import (
	"cmp"
	"crypto/subtle"
	"encoding/binary"
	"hash/crc32"
	"slices"
)

// Restored is a part of a file after Restore.
type Restored struct {
	Bytes    []byte
	start    int      // of Bytes, in what Restore has returned; the other fields count from that beginning
	lost     spans    // no checksum vouches for these bytes
	unmarked spans    // nothing vouches for the marks of these bytes
	marks    []uint64 // of each sector
}

type span struct{ from, to int }

// spans ascend, and don't touch.
type spans []span

func (s *spans) add(from, to int) {
	if last := len(*s) - 1; last >= 0 && (*s)[last].to >= from {
		(*s)[last].to = max((*s)[last].to, to)
	} else if from < to {
		*s = append(*s, span{from, to})
	}
}

// after returns the first span that ends after an offset.
func (s spans) after(at int) (_ span, found bool) {
	i, _ := slices.BinarySearchFunc(s, at+1, func(one span, end int) int { return one.to - end })
	if i == len(s) {
		return span{}, false
	}
	return s[i], true
}

// Restore returns a copy of a file's bytes in which it has restored what it can. The bytes and the guards must begin at
// the same stripe, and both may be cut short.
func Restore(damaged, guards []byte, seed uint32) Restored {
	r := Restored{Bytes: slices.Clone(damaged)}
	at := 0
	for ; len(guards) >= GuardBytes; at, guards = at+StripeBytes, guards[GuardBytes:] {
		g := guard(guards)
		end := at + g.covered()
		r.Bytes = append(r.Bytes, make([]byte, max(end-len(r.Bytes), 0))...) // This also reaches the stripe's beginning.
		r.marks = append(r.marks, make([]uint64, StripeBytes/sectorBytes)...)
		isRight, hasRightRows := g.restore(r.Bytes[at:end], seed)
		for sector := range isRight {
			from := at + sector*sectorBytes
			if g.mark(sector) == unverified || (!isRight[sector] && !hasRightRows[sector%columns]) {
				r.giveUp(from, from+sectorBytes)
				continue
			}
			r.marks[from/sectorBytes] = g.mark(sector)
			if !isRight[sector] {
				r.lost.add(from, from+sectorBytes)
			}
		}
		r.giveUp(end, at+StripeBytes)
	}
	r.giveUp(at, len(r.Bytes))
	return r
}

func (r *Restored) giveUp(from, to int) {
	r.lost.add(from, to)
	r.unmarked.add(from, to)
}

// restore mends a stripe in place. It reports for each sector whether it has its checksum now, and for each column
// whether the rows of its lost sectors are right.
func (g guard) restore(stripe []byte, seed uint32) (isRight []bool, hasRightRows [columns]bool) {
	sectors := slices.Collect(slices.Chunk(stripe, sectorBytes))
	sum := func(b []byte) uint32 { return crc32.Update(seed, crc32.IEEETable, b) }
	isRight = make([]bool, len(sectors))
	rest := slices.Clone(g[:GuardBytes]) // Its columns keep only the damaged sectors.
	accept := func(i int, b []byte) {
		if !isRight[i] && sum(b) == g.crc(i) {
			isRight[i] = true
			copy(sectors[i], b)
			subtle.XORBytes(rest.column(i), rest.column(i), sectors[i])
		}
	}
	for i, b := range sectors {
		accept(i, b)
	}
	guesses := slices.Clone(rest) // One guess can restore several equal sectors.
	for i, b := range sectors {
		accept(i, guesses.column(i)[:len(b)])
	}
	// A CRC is linear, but for the CRC of zeros. So the lost sectors' checksums add up to that of their column's rest.
	var zeros [sectorBytes]byte
	var sums [columns]uint32
	ofZeros := sum(zeros[:])
	for i, b := range sectors {
		if !isRight[i] {
			sums[i%columns] ^= crc32.Update(g.crc(i), crc32.IEEETable, zeros[len(b):]) ^ ofZeros
		}
	}
	for c := range columns {
		hasRightRows[c] = sums[c] == sum(rest.column(c))^ofZeros
	}
	return isRight, hasRightRows
}

// Part returns the bytes between two offsets. Its methods count from the first one.
func (r Restored) Part(from, to int) Restored {
	r.Bytes, r.start = r.Bytes[from:to], r.start+from
	return r
}

// FirstLost returns the offset of the first byte from the given one on that may be wrong, or the length of Bytes.
func (r Restored) FirstLost(from int) int {
	s, found := r.lost.after(r.start + from)
	if !found {
		return len(r.Bytes)
	}
	return min(max(s.from-r.start, from), len(r.Bytes))
}

// firstSound is the opposite of FirstLost, but may return more than the length of Bytes.
func (r Restored) firstSound(from int) int {
	if s, found := r.lost.after(r.start + from); found && s.from <= r.start+from {
		return s.to - r.start
	}
	return from
}

// NextMark returns the first mark of a sound sector from an offset on.
func (r Restored) NextMark(from int) (at int, tag uint64, found bool) {
	for sector := (r.start + from) / sectorBytes; sector < len(r.marks); sector++ {
		mark := r.marks[sector]
		at = sector*sectorBytes + int(mark>>1%sectorBytes) - r.start
		if at >= len(r.Bytes) {
			break
		}
		if mark != 0 && at >= from && r.FirstLost(at) > at {
			return at, mark >> tagShift, true
		}
	}
	return 0, 0, false
}

// Sector describes the sector of a byte, which may be lost: where it ends, and its tag. That is 0 if it has no mark.
func (r Restored) Sector(at int) (end int, tag uint64, isTagKnown bool) {
	sector := (r.start + at) / sectorBytes
	end = (sector+1)*sectorBytes - r.start
	if s, found := r.unmarked.after(r.start + at); (found && s.from <= r.start+at) || sector >= len(r.marks) {
		return end, 0, false
	}
	return end, r.marks[sector] >> tagShift, true
}

// Fill replaces lost bytes by the sound ones of another copy, which begins at the given offset, and takes their marks. It
// reports whether it has gained any byte. It changes the memory that r shares with other parts.
func (r *Restored) Fill(at int, other Restored) (hasGained bool) {
	before, base := *r, r.start+at
	r.lost = nil
	for _, s := range before.lost {
		limit := min(s.to-base, len(other.Bytes), len(r.Bytes)-at)
		for from := other.firstSound(max(s.from-base, 0)); from < limit; from = other.firstSound(s.from - base) {
			to := min(other.FirstLost(from), limit)
			copy(r.Bytes[at+from:], other.Bytes[from:to])
			r.takeMarks(base+from, other.Part(from, to))
			r.lost.add(s.from, base+from)
			s.from, hasGained = base+to, true
		}
		r.lost.add(s.from, s.to)
	}
	return hasGained
}

func (r *Restored) takeMarks(start int, other Restored) {
	for at, tag, found := other.NextMark(0); found; at, tag, found = other.NextMark(at + 1) {
		sector := (start + at) / sectorBytes
		r.marks = append(r.marks, make([]uint64, max(sector+1-len(r.marks), 0))...)
		r.marks[sector] = cmp.Or(r.marks[sector], markOf(int64(start+at), tag))
	}
}

// A packed part carries its sound sectors to another broker, or to another file. It verifies itself:
//
//	padding 2 | size 4 | guards | that many zeros, so that the sectors keep their bounds | the bytes
const packedHeadBytes = 6

// PackedStripeBytes is the size of a whole stripe after Pack.
const PackedStripeBytes = packedHeadBytes + GuardBytes + StripeBytes

// Pack returns nil if no byte is sound.
func (r Restored) Pack(seed uint32) []byte {
	if r.firstSound(0) >= len(r.Bytes) {
		return nil
	}
	padding := make([]byte, r.start%sectorBytes)
	packed := binary.LittleEndian.AppendUint16(nil, uint16(len(padding)))
	packed = binary.LittleEndian.AppendUint32(packed, uint32(len(r.Bytes)))
	var p Parity
	p.Reset(crc32.Update(seed, crc32.IEEETable, packed))
	_, _ = p.Write(padding) // It never fails.
	p.WriteRestored(r)
	p.Take(func(guards []byte, _ int64) { packed = slices.Concat(packed, guards, padding, r.Bytes) })
	return packed
}

// Unpack undoes Pack, and ignores further bytes. It vouches for nothing that Pack has not got with this seed.
func Unpack(packed []byte, seed uint32) Restored {
	if len(packed) < packedHeadBytes {
		return Restored{}
	}
	head, rest := packed[:packedHeadBytes], packed[packedHeadBytes:]
	padding := int64(binary.LittleEndian.Uint16(head))
	end := padding + int64(binary.LittleEndian.Uint32(head[2:]))
	guardBytes := (end + StripeBytes - 1) / StripeBytes * GuardBytes
	if guardBytes+end > int64(len(rest)) {
		return Restored{}
	}
	return Restore(rest[guardBytes:][:end], rest[:guardBytes], crc32.Update(seed, crc32.IEEETable, head)).Part(int(padding), int(end))
}
