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
		"unknown coming numbers":  {publishes([]entry.QueueID{2}, "p", 1), true},
		"a dependent ack":         {AppendSettleIfStored(publishTo(2), 1, first), true},
	} {
		if got := s.m.MayRefuse(c.ops, nil); got != c.mayRefuse {
			t.Errorf("BROKEN PROMISE: %s: MayRefuse is %t, want %t", name, got, c.mayRefuse)
		}
	}
}

// The leader's prediction must agree with the result, whether the earlier publishes are applied or still coming.
func TestANumberedPublishIsConfirmedEarlyUnlessItIsTooOld(t *testing.T) {
	const highest = ProducerWindow + 10
	to := []entry.QueueID{2}
	for name, c := range map[string]struct {
		producer string
		sequence uint64
		isTooOld bool
	}{
		"the next number":          {"p", highest + 1, false},
		"a duplicate":              {"p", highest, false},
		"the window's first gap":   {"p", 11, false},
		"just below the window":    {"p", 10, true},
		"another producer's first": {"other", 1, false},
	} {
		earlier, ops := publishes(to, "p", 1, highest, 20), publishes(to, c.producer, c.sequence)
		s := workerSide()
		var coming ComingSequences
		coming.Note(earlier)
		whileComing := s.m.MayRefuse(ops, &coming)
		s.apply(1, earlier)
		coming.Reset()
		onceApplied := s.m.MayRefuse(ops, &coming)

		var fx Effects
		must(s.m.Apply(s.m.Applied()+1, AppendSubmission(AppendBatch(nil, 1e9), 7, 1, ops), &fx))
		if refused := len(fx.TooOld) > 0; refused != c.isTooOld || whileComing != refused || onceApplied != refused {
			t.Errorf("BROKEN PROMISE: %s: refused: %t; predicted: %t, and then %t; want %t", name, refused, whileComing, onceApplied, c.isTooOld)
		}
	}
}
