package log

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// The entry of these tests has eight messages.
const messageStep = 10_000

// randomPayload has no equal sectors, which the parity might restore by luck.
func randomPayload() []byte {
	b := make([]byte, 10*messageStep)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

func messageRefs() (refs []entry.Ref) {
	for i := uint32(2); i < 10; i++ {
		refs = append(refs, entry.Ref{Index: 1, Offset: i * messageStep, Size: messageStep - 1000})
	}
	return refs
}

// These rewrite an entry.
func copied(b []byte) ([]byte, error)  { return b, nil }
func thinned(b []byte) ([]byte, error) { return entry.Thin(b, []byte("head"), messageRefs()) }

// replica returns a log whose only entry has lost some bytes. The callback rewrites the entry first, unless it is nil.
func replica(t *testing.T, rewrite func([]byte) ([]byte, error), from, to int) (*Log, Remains) {
	l := mustOpen(t, t.TempDir(), mends)
	fill(t, l, 2, 1, 1, 1, 1+from%400) // The replicas' sectors begin at different places.
	mustAppend(t, l, Append{Group: 1, Entries: []Entry{{Term: 1, Index: 1, Payload: randomPayload()}}})
	mustCheckpoint(t, l, 1, 1, 1, "state")
	if rewrite != nil {
		testsupport.Must(t, l.Shrink(1, []uint64{1}, false, func(_ int, b []byte) ([]byte, error) { return rewrite(b) }))
	}
	spoilWithParity(t, l, 1, func(b []byte) { clear(b[from:to]) })
	testsupport.ExpectError(t, "Correct", l.Correct(1, 1), ErrDamaged)
	return l, remainsIn(t, l)
}

// remainsIn returns the remains as another broker gets them.
func remainsIn(t *testing.T, l *Log) Remains {
	own, err := l.Remains(1, 1)
	testsupport.Must(t, err)
	sent, ok := UnpackRemains(own.Pack())
	if here, there := soundIn(t, own), soundIn(t, sent); !ok || here != there {
		t.Fatalf("the replica has %s, but another gets %s", here, there)
	}
	return sent
}

// soundIn returns a + for each message that the copies have.
func soundIn(t *testing.T, copies ...Remains) (got string) {
	whole := randomPayload()
	for i, ref := range messageRefs() {
		b, err := Copies(copies).Read(ref)
		if err != nil {
			got += "-"
			continue
		}
		got += "+"
		if !bytes.Equal(b, whole[ref.Offset:][:ref.Size]) {
			t.Errorf("message %d has wrong bytes", i)
		}
	}
	return got
}

func TestRemainsHasExactlyTheSoundMessages(t *testing.T) {
	withoutCopy := func(b []byte) ([]byte, error) {
		thin, err := thinned(b)
		return thin[:len(thin)-13-8*8], err
	}
	for name, c := range map[string]struct {
		rewrite  func([]byte) ([]byte, error)
		from, to int
		want     string
	}{
		"the middle":                     {nil, 35_000, 55_000, "+---++++"},
		"the beginning":                  {nil, 0, 25_000, "-+++++++"},
		"the beginning of a moved one":   {copied, 0, 25_000, "-+++++++"},
		"the middle of a thin one":       {thinned, 20_000, 40_000, "++---+++"},
		"the directory":                  {thinned, 0, 20_000, "---+++++"},
		"the directory's copy":           {thinned, 50_000, 72_154, "+++++---"},
		"the directory of release 0.7.0": {withoutCopy, 0, 20_000, "--------"},
	} {
		if _, remains := replica(t, c.rewrite, c.from, c.to); soundIn(t, remains) != c.want {
			t.Errorf("%s: got %s, want %s", name, soundIn(t, remains), c.want)
		}
	}
}

func TestReplicasJoinTheirSoundParts(t *testing.T) {
	first, own := replica(t, nil, 0, 45_001)
	_, thin := replica(t, thinned, 23_000, 60_000)
	_, overlapping := replica(t, nil, 25_002, 75_000)
	_, apart := replica(t, nil, 46_003, 90_000)
	if got := soundIn(t, own, thin); got != "++-+++++" {
		t.Errorf("with a thin copy: got %s, want all but the message that both have lost", got)
	}

	testsupport.Must(t, first.Merge(1, own, Copies{thin, overlapping}))
	testsupport.ExpectError(t, "Correct", first.Correct(1, 1), ErrDamaged)
	own = remainsIn(t, first)
	if lost := own.FirstLost(1000); lost < 24_000 {
		t.Errorf("the log's own record is damaged at byte %d, want the other's sound bytes in it", lost)
	}

	testsupport.Must(t, first.Merge(1, own, Copies{apart}))
	if got, err := first.Read(1, 1, nil); !bytes.Equal(got, randomPayload()) {
		t.Errorf("the entry has other bytes (error: %v), want it whole again", err)
	}
}

func TestVerifyReportsEachDamagedPlace(t *testing.T) {
	dir, whole := killedLog(t)
	var starts []int64
	testsupport.Must(t, Inspect(dir, func(r RecordInfo) error {
		if r.Kind == "entry" && r.Index%2 == 0 { // The last of them has no synced record after it.
			starts = append(starts, r.Offset-int64(prefixLen(headerSize+listedSize)))
		}
		return nil
	}))
	for _, start := range starts {
		whole = garbled(whole, int(start), 100)
	}
	report, err := Verify(copyWithTail(t, dir, append(whole, make([]byte, 1000)...)))
	testsupport.Must(t, err)
	var got []int64
	for _, one := range report.Damaged {
		damage, _ := errors.AsType[*DamagedError](one)
		got = append(got, damage.Offset)
	}
	if fmt.Sprint(got) != fmt.Sprint(starts) || report.TornBytes != 1000 {
		t.Errorf("got %v and %d torn bytes, want damage at %v, and 1000", report.Damaged, report.TornBytes, starts)
	}
}
