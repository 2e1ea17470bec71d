package queue

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestCutsAndRetentionCountEachMessageOnce(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	s := sideWith(streaming(2*chunkBytes, 5*chunkBytes, 0))
	var removed uint64
	for step := range 500 {
		before := s.stream("")
		ops := appended(1, "", make([]uint64, 1+random.IntN(4))...)
		var purged, want uint64
		if random.IntN(5) == 0 {
			offset := before.Next + 2 - min(random.Uint64N(20), before.Next)
			ops = AppendCutStream(nil, 1, offset)
			if before.First < offset && offset <= before.Next {
				want = offset - before.First
			}
		}
		for _, r := range s.apply(1, ops).Removed {
			removed += r.N
			if r.Why == figures.Purged {
				purged += r.N
			}
		}
		got := s.stream("")
		s.m = restored(t, s.m)
		if purged != want || got.First != removed || got.LastChunk < got.First || got != s.stream("") {
			t.Fatalf("step %d: got %d purged, %+v, and %+v from a checkpoint; want %d purged and the first offset %d", step, purged, got, s.stream(""), want, removed)
		}
	}
}

func TestDeletingAnOffsetKeepsTheOtherNames(t *testing.T) {
	s := sideWith(streaming(MaxSegmentBytes, 0, 0))
	s.apply(1, AppendStoreOffset(AppendStoreOffset(appended(1, "a", 7), 1, "a", 1), 1, "b", 2))
	s.apply(1, AppendDeleteOffset(nil, 1, "a"))
	want := []chunks.Named{{Name: "b", Value: 2}, {Producer: true, Name: "a", Value: 7}}
	if got := restored(t, s.m).Streams().Names(1); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
