package queue

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestOnlyOpsThatCannotFailAreConfirmedBeforeTheyAreApplied(t *testing.T) {
	first := []entry.Range{{First: 1, Last: 1}}
	s := workerSide()
	s.apply(1, AppendCreate(nil, 5, Settings{Vhost: "/"}))
	s.apply(1, AppendSeal(nil, 5, 10))
	for name, c := range map[string]struct {
		ops       []byte
		mayRefuse bool
	}{
		"a publish and an ack":    {AppendSettle(publishTo(1, 2), 3, first), false},
		"one queue has a limit":   {publishTo(2, 3), true},
		"a later publish has one": {slices.Concat(publishTo(2), publishTo(3)), true},
		"a deleted queue":         {publishTo(4), true},
		"a sealed queue":          {publishTo(5), true},
		"a numbered publish":      {publishes([]entry.QueueID{2}, "p", 1), true},
		"a dependent ack":         {AppendSettleIfStored(publishTo(2), 1, first), true},
	} {
		if got := s.m.MayRefuse(c.ops); got != c.mayRefuse {
			t.Errorf("BROKEN PROMISE: %s: MayRefuse is %t, want %t", name, got, c.mayRefuse)
		}
	}
}
