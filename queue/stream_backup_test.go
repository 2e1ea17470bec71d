package queue

import (
	"math"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// partOf returns a part with one chunk for each of the offsets first…last.
func partOf(first, last uint64, millis int64) *chunks.Part {
	p := &chunks.Part{First: first}
	for offset := first; offset <= last; offset++ {
		var b chunks.Builder
		b.Add(chunks.Entry("\x00\x00\x00\x01x"), nil, 16)
		p.Chunks = append(p.Chunks, b.Seal(offset, millis)...)
	}
	return p
}

// restoringStream returns a machine with the stream 1, and a function that applies ops and reports whether all succeeded.
func restoringStream(t *testing.T) (*Machine, func([]byte) bool) {
	m := NewMachine()
	apply := func(ops []byte) bool {
		t.Helper()
		var fx Effects
		if err := m.Apply(m.Applied()+1, AppendSubmission(AppendBatch(nil, 1e9), 0, 0, ops), &fx); err != nil {
			t.Fatal(err)
		}
		return len(fx.Results[0].Ops) == 0
	}
	apply(AppendCreate(nil, 1, Settings{Stream: StreamSettings{SegmentBytes: 100, MaxBytes: math.MaxUint64, FilterBytes: 16}}))
	return m, apply
}

func TestARestoredStreamHasNoGapAndNoRepeat(t *testing.T) {
	m, apply := restoringStream(t)
	publish := AppendToStream(nil, 1, "", []chunks.Published{{Entry: chunks.Entry("\x00\x00\x00\x00")}})
	for _, step := range []struct {
		what        string
		ops         []byte
		taken       bool
		first, next uint64
	}{
		{"the first part", AppendRestoreStream(nil, 1, 0, partOf(5, 9, 7000)), true, 5, 10},
		{"its repetition", AppendRestoreStream(nil, 1, 0, partOf(5, 9, 7000)), false, 5, 10},
		{"an overlap", AppendRestoreStream(nil, 1, 10, partOf(9, 11, 7000)), false, 5, 10},
		{"an earlier time", AppendRestoreStream(nil, 1, 10, partOf(10, 11, 6999)), false, 5, 10},
		{"the next part", AppendRestoreStream(nil, 1, 10, partOf(10, 11, 7000)), true, 5, 12},
		{"a part after retention", AppendRestoreStream(nil, 1, 12, partOf(20, 21, 7000)), true, 20, 22},
		{"a part after a publish", AppendRestoreStream(publish, 1, 22, partOf(30, 31, 7000)), false, 20, 23},
	} {
		taken := apply(step.ops)
		if got, _ := m.Streams().Info(1, ""); taken != step.taken || got.First != step.first || got.Next != step.next || got.Newest != 7000 {
			t.Fatalf("%s: got %v and %+v, want %v and the offsets %d to %d at the time 7000", step.what, taken, got, step.taken, step.first, step.next)
		}
	}
}

func TestABackupHasAStreamsStoredOffsetsAndProducers(t *testing.T) {
	from, apply := restoringStream(t)
	apply(AppendToStream(AppendStoreOffset(nil, 1, "n", 0), 1, "n", []chunks.Published{{ID: 8, Entry: chunks.Entry("\x00\x00\x00\x00")}}))
	last, err := chunks.ParsePart(from.Snapshot().Backlog(0, nil).Streams()[0].Last.Append(nil))
	if err != nil {
		t.Fatal(err)
	}
	to, apply := restoringStream(t)
	apply(AppendRestoreStream(nil, 1, 0, last))
	want := StreamInfo{First: 1, Next: 1, LastChunk: 1, HasOffset: true, Sequence: 8, HasSequence: true}
	if got, _ := to.Streams().Info(1, "n"); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAMalformedPartOfAStreamIsRefused(t *testing.T) {
	var truncated chunks.Builder
	truncated.Add(chunks.Entry("\x00\x00\x00\x09x"), nil, 16)
	good := partOf(0, 0, 5).Chunks
	for what, data := range map[string][]byte{
		"a gap": append(partOf(0, 0, 5).Chunks, partOf(2, 2, 5).Chunks...), "a falling time": append(partOf(0, 0, 5).Chunks, partOf(1, 1, 4).Chunks...),
		"half a chunk": good[:len(good)-1], "half an entry": truncated.Seal(0, 5),
	} {
		if _, err := chunks.ParsePart((&chunks.Part{Chunks: data}).Append(nil)); err == nil {
			t.Errorf("%s: got no error, want one", what)
		}
	}
}
