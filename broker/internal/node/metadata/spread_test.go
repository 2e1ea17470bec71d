package metadata

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestSpreadingPlansTheFewestMoves(t *testing.T) {
	for _, c := range []struct{ counts, movable, want []int }{
		{[]int{6, 6, 0, 0, 0, 0}, []int{6, 6, 0, 0, 0, 0}, []int{4, 4, -2, -2, -2, -2}},
		{[]int{1, 1, 0}, []int{1, 1, 0}, []int{0, 0, 0}},
		{[]int{9, 5, 0}, []int{1, 5, 0}, []int{1, 2, -3}},
		{[]int{9, 0}, []int{0, 0}, []int{0, 0}},
	} {
		var movable [][]*topology.Queue
		for _, n := range c.movable {
			movable = append(movable, make([]*topology.Queue, n))
		}
		if got := surpluses(c.counts, movable); !slices.Equal(got, c.want) {
			t.Errorf("with %v queues, of which %v can move, the surpluses are %v, want %v", c.counts, c.movable, got, c.want)
		}
	}
}
