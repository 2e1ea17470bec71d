package grouping

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func TestSpreadingSkipsOnlyQueuesThatCannotMove(t *testing.T) {
	queues := []*topology.Queue{
		{Name: "plain", Group: 1},
		{Name: "without a window", Group: 1, Arguments: amqp.Table{"x-message-deduplication": true}},
		{Name: "stream", Group: 1, Type: "stream"},
		{Name: "in memory", Group: entry.Volatile},
	}
	var got []string
	for _, q := range movableQueues(queues, 1)[0] {
		got = append(got, q.Name)
	}
	if want := []string{"plain", "without a window"}; !slices.Equal(got, want) {
		t.Errorf("the movable queues are %q, want %q", got, want)
	}
}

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
