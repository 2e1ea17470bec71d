package grouping

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAVhostFillsOneGroupAfterAnother(t *testing.T) {
	counts := make([]int, 4) // by group
	count := func(g entry.GroupID) int { return counts[g] }
	want := map[int][]int{1000: {1000, 0, 0}, 1500: {1000, 500, 0}, 10_000: {4000, 3000, 3000}}
	for n := 1; n <= 10_000; n++ {
		counts[homeAmong([]entry.GroupID{1, 2, 3}, count, count)]++
		if want[n] != nil && !slices.Equal(counts[1:], want[n]) {
			t.Errorf("the groups have %v of %d queues, want %v", counts[1:], n, want[n])
		}
	}
}
