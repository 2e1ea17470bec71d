package queue

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func publishTo(queues ...entry.QueueID) []byte {
	return append(AppendEnqueue(nil, queues, 2), "hi"...)
}

// workerSide has one message in queue 1. Queue 2 has room, queue 3 is full, and there is no queue 4.
func workerSide() *side {
	s := sideWith(Settings{Vhost: "/"})
	s.apply(1, AppendCreate(nil, 2, Settings{Vhost: "/"}))
	s.apply(1, AppendCreate(nil, 3, Settings{Vhost: "/", LimitsLength: true, Overflow: RejectPublish}))
	s.apply(1, publishTo(1))
	return s
}

// commitWork submits publishes with the dependent ack of the first message. It reports whether the ack is skipped.
// A refused publish of another session comes first in the entry, and must not matter.
func (s *side) commitWork(publishes []byte) bool {
	ops := AppendSettleIfStored(slices.Clone(publishes), 1, []entry.Range{{First: 1, Last: 1}})
	payload := AppendSubmission(AppendBatch(nil, 1e9), 0, 0, publishTo(3))
	var fx Effects
	must(s.m.Apply(s.m.Applied()+1, AppendSubmission(payload, 7, 1, ops), &fx))
	return HasSkippedAcks(fx.Results[1].Ops)
}

func TestADependentAckCountsOnlyWithAllItsPublishes(t *testing.T) {
	numbered := func(sequence uint64) []byte { return publishes([]entry.QueueID{2}, "p", sequence) }
	for name, c := range map[string]struct {
		publishes []byte
		left      uint64
	}{
		"stored":                  {publishTo(2), 0},
		"stored before":           {slices.Concat(numbered(1), numbered(1)), 0},
		"one of two queues gone":  {publishTo(2, 4), 0},
		"full":                    {publishTo(3), 1},
		"one of two queues full":  {publishTo(2, 3), 1},
		"deleted":                 {publishTo(4), 1},
		"refused and then stored": {slices.Concat(publishTo(3), publishTo(2)), 1},
		"too old":                 {slices.Concat(numbered(1+ProducerWindow), numbered(1)), 1},
	} {
		t.Run(name, func(t *testing.T) {
			s := workerSide()
			for _, attempt := range []string{"first", "repeated"} {
				if skipped := s.commitWork(c.publishes); skipped != (c.left > 0) {
					t.Errorf("BROKEN PROMISE: the %s submission reports a skipped ack: %t; want the opposite", attempt, skipped)
				}
				s.expectMessages(t, 1, c.left)
				s.restartFromCheckpoint()
			}
		})
	}
}

// The gateway would forget a message that its channel still holds.
func TestAForgottenDependentAckCountsAsSkipped(t *testing.T) {
	s := workerSide()
	s.commitWork(publishTo(3))
	for sequence := range uint64(maxRefusals) {
		firstCode(s.m, 2+sequence, publishTo(3))
	}
	if !s.commitWork(publishTo(3)) {
		t.Error("the repeated submission reports that its ack has counted, want Skipped")
	}
}
