package idset

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The set is compared with a map after each of many random changes.
func TestASetMatchesAMap(t *testing.T) {
	const ids = 60
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 0))
		var s Set
		want := make(map[entry.MessageID]bool)
		for range 100 {
			first := entry.MessageID(1 + r.IntN(ids))
			some := entry.Range{First: first, Last: first + entry.MessageID(r.IntN(6))}
			switch r.IntN(3) {
			case 0:
				s.Add(first)
				want[first] = true
			case 1:
				s.AddRange(some)
				for id := some.First; id <= some.Last; id++ {
					want[id] = true
				}
			case 2:
				s.Remove(some)
				for id := some.First; id <= some.Last; id++ {
					delete(want, id)
				}
			}
			sorted := slices.Sorted(maps.Keys(want))
			if got := list(s.Ranges()); !slices.Equal(got, sorted) || s.Empty() != (len(want) == 0) {
				t.Fatalf("seed %d: the set has %v, want %v", seed, got, sorted)
			}
			var common []entry.MessageID
			for _, id := range sorted {
				if some.First <= id && id <= some.Last {
					common = append(common, id)
				}
			}
			if n := uint64(len(list(s.Ranges()))); s.Exceeds(n) || (n > 0 && !s.Exceeds(n-1)) {
				t.Fatalf("Exceeds disagrees with the set's %d ids", n)
			}
			if got := list(s.Intersect([]entry.Range{some})); !slices.Equal(got, common) || s.Has(first) != want[first] {
				t.Fatalf("seed %d: the intersection of the set %v and the range %v is %v, want %v", seed, sorted, some, got, common)
			}
		}
		all := s.Clone()
		all.RemoveAll(s.Ranges())
		if !all.Empty() {
			t.Fatalf("seed %d: %v remain after RemoveAll, want none", seed, all.Ranges())
		}
	}
}

func list(ranges []entry.Range) (ids []entry.MessageID) {
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			ids = append(ids, id)
		}
	}
	return ids
}

// Removing an id, as an ack does, shifts the ranges within one block. So the size of a block limits
// the cost of an ack.
func TestChangesInRandomOrderKeepBlocksSmall(t *testing.T) {
	const ids = 20_000
	r := rand.New(rand.NewPCG(1, 0))
	var s Set
	var model block
	check := func(step int, id entry.MessageID) {
		t.Helper()
		if want := model.has(id); s.Has(id) != want || s.Empty() != model.empty() {
			t.Fatalf("step %d: Has(%d) = %v and Empty() = %v, want %v and %v", step, id, s.Has(id), s.Empty(), want, model.empty())
		}
		if step%100 != 0 {
			return
		}
		for i := range len(s.earlier) + 1 {
			if n := len(s.block(i).list()); n > 2*maxBlock {
				t.Fatalf("step %d: a block has %d ranges, want about %d at most", step, n, maxBlock)
			}
		}
		some := entry.Range{First: id, Last: id + ids/4}
		clone := s.Clone()
		if !slices.Equal(clone.Ranges(), model.list()) || !slices.Equal(s.Intersect([]entry.Range{some}), model.appendCommon(nil, some)) {
			t.Fatalf("step %d: the set has %v, want %v", step, s.Ranges(), model.list())
		}
	}
	for step := range 2 * ids { // Some ids are drawn twice.
		id := entry.MessageID(1 + r.IntN(ids))
		s.Add(id)
		model.add(id)
		check(step, id)
	}
	for step, i := range r.Perm(ids) {
		some := entry.Range{First: entry.MessageID(i + 1), Last: entry.MessageID(i + 1)}
		if step%5000 == 0 {
			some.Last += ids / 10 // The range spans several blocks.
		}
		s.Remove(some)
		model.remove(some)
		check(step, some.First)
	}
}
