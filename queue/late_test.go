package queue

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func between(first, last entry.MessageID) []entry.Range {
	return []entry.Range{{First: first, Last: last}}
}

func TestAnAckFromTheFormerGroupAlsoRemovesAMessageOnItsWay(t *testing.T) {
	old, next := sideWith(Settings{}), newSide()
	old.fill("abc")
	next.apply(1, old.sealAndTakeOver(t, 10))
	arrive := func(id entry.MessageID, content byte) {
		next.apply(1, append(AppendEnqueue(AppendRelocated(nil, id, 0, false), []entry.QueueID{1}, 1), content))
	}
	arrive(1, 'a')
	next.apply(1, AppendSettleRelocated(nil, 1, between(1, 2)))
	next.changeLeader()
	arrive(2, 'b')
	arrive(3, 'c')
	next.expectLiving(t, 1, "[c]")
}

// holding returns a group whose consumer holds the first two of three messages, and has acked the first.
func holding(t *testing.T) *side {
	t.Helper()
	s := sideWith(Settings{})
	s.fill("abc")
	must(s.d.Attach(Consumer{ID: 1, Channel: client, Queue: 1, Prefetch: 2, MaxUnwritten: 10}))
	if given := s.dispatch(); len(given) != 2 {
		t.Fatalf("the consumer got %d messages, want 2", len(given))
	}
	s.d.Settle(client, 1, between(1, 1))
	return s
}

func (s *side) expectRejectedLate(t *testing.T, want []entry.Range, wantUndecided bool) {
	t.Helper()
	if taken, undecided := s.d.RejectLate(1, between(1, 3)); !slices.Equal(taken, want) || undecided != wantUndecided {
		t.Errorf("the rejection takes %v (undecided: %t), want %v (%t)", taken, undecided, want, wantUndecided)
	}
}

func TestALateRejectionTakesEachMessageOnce(t *testing.T) {
	s := holding(t)
	s.expectRejectedLate(t, between(2, 3), true)
	s.apply(1, AppendSettle(nil, 1, between(1, 1)))
	s.expectRejectedLate(t, nil, false)
	if requeued := s.d.CloseChannel(client); len(requeued) > 0 {
		t.Errorf("the channel gives %v back, want no rejected message", requeued)
	}
	s.expectLiving(t, 1, "[]")
}

func TestALateRejectionWaitsForAMessageThatFollowsItsQueue(t *testing.T) {
	s := holding(t)
	s.apply(1, AppendDepart(AppendSettle(nil, 1, between(1, 1)), 1, 0))
	s.expectRejectedLate(t, between(2, 2), true)
	s.apply(1, AppendSettle(nil, 1, between(3, 3))) // The carrier has taken it along.
	s.expectRejectedLate(t, nil, false)
}
