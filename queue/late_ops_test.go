package queue

import (
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAGroupAppliesNoneOfASessionsEarlierSubmissionsAgain(t *testing.T) {
	s := sideWith(Settings{})
	for _, seq := range []uint64{1, 2, 1, 2} {
		payload := AppendSubmission(AppendBatch(nil, 1), 5, seq, append(AppendEnqueue(nil, []entry.QueueID{1}, 1), 'a'))
		must(s.m.Apply(s.m.Applied()+1, payload, new(Effects)))
	}
	if n := s.m.queues.find(1).length(); n != 2 {
		t.Errorf("BROKEN PROMISE: two repeated submissions have left %d messages, want 2", n)
	}
}

// passedOn returns a queue whose only message has passed from channel 1 to channel 2.
func passedOn() *side {
	s := sideWith(Settings{})
	s.fill("a")
	s.apply(1, AppendReserve(nil, 1, 1))
	s.d.Get(1, 1, false)
	s.d.Requeue(1, 1, one(1))
	s.apply(1, AppendRequeue(nil, 1, one(1)))
	s.d.Get(1, 2, false)
	return s
}

func TestOnlyAMessagesPresentOwnerRejectsIt(t *testing.T) {
	s := passedOn()
	if held := s.d.Reject(1, 1, one(1)); len(held) > 0 {
		t.Error("BROKEN PROMISE: a former owner has rejected another channel's message")
	}
	if held := s.d.Reject(2, 1, one(1)); len(held) != 1 {
		t.Errorf("the owner has rejected %v, want its message", held)
	}
}

func TestARepeatedRequeueLeavesAMessageWithItsNextOwner(t *testing.T) {
	s := passedOn()
	s.apply(1, AppendRequeue(nil, 1, one(1)))
	if s.d.Ready(1) > 0 || s.d.Settle(2, 1, one(1)) != 1 {
		t.Error("BROKEN PROMISE: a stale requeue has taken a message from its owner")
	}
}
