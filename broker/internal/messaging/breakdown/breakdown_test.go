package breakdown

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/figures"
)

func TestExchangesAndQueuesShareTheCounters(t *testing.T) {
	all := figures.Counters{
		Publish: 1, Confirm: 2, ReturnUnroutable: 3, DropUnroutable: 4,
		Deliver: 5, DeliverNoAck: 6, Get: 7, GetNoAck: 8, GetEmpty: 9, Redeliver: 10, Ack: 11,
	}
	var c Counts
	c.AddExchange("same", &all)
	c.AddQueue("same", &all)
	b := c.Read()
	sum := b.Exchanges[0].Counters
	sum.Add(&b.Queues[0].Counters)
	if sum != all || b.Exchanges[0].Ack != 0 || b.Queues[0].Publish != 0 {
		t.Errorf("got %+v, want each count of %+v once", b, all)
	}
}

func TestOnlyTheFirstNamesAreCounted(t *testing.T) {
	var c Counts
	var want []figures.NamedCounters
	for round := range 2 {
		for i := 2 * MaxNames; i > 0; i-- {
			name := fmt.Sprintf("q%03d", i)
			c.AddQueue(name, &figures.Counters{Ack: uint64(i)})
			if round == 0 && i > MaxNames {
				want = slices.Insert(want, 0, figures.NamedCounters{Name: name, Counters: figures.Counters{Ack: uint64(2 * i)}})
			}
		}
	}
	if got := c.Read().Queues; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestCountingAKnownNameAllocatesNothing(t *testing.T) {
	var c Counts
	count := func() {
		c.AddExchange("a", &figures.Counters{Publish: 1})
		c.AddExchange("b", &figures.Counters{Publish: 1})
	}
	if n := testing.AllocsPerRun(10, count); n != 0 {
		t.Errorf("got %v allocations, want 0", n)
	}
}
