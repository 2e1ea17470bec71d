package registry_test

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/storetest"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
)

// handedOver returns the record of a held queue with two messages. Both groups have it frozen.
func handedOver(s *storetest.Store) *topology.Queue {
	q := s.Declare("q")
	s.Publish(q, 2)
	return s.HandOver(q, 3-q.Group)
}

// finish ends a move in the topology.
func finish(s *storetest.Store, held *topology.Queue) {
	s.SetMove(held.ID, topology.Move{To: held.Next, HandedOver: true})
	s.Step(held.ID, topology.Home{Group: held.Next})
}

// expectAfterSweep reconciles a group, and checks how many messages of the queue it keeps.
func expectAfterSweep(t *testing.T, s *storetest.Store, g entry.GroupID, q entry.QueueID, want uint64) queue.Info {
	t.Helper()
	_, err := s.Reconciler.Reconcile(t.Context(), s.Groups.Get(g), nil)
	testsupport.Must(t, err)
	info, _ := s.Inspect(g, q)
	if info.Messages != want {
		t.Errorf("BROKEN PROMISE: group %d has %d messages after the sweep, want %d", g, info.Messages, want)
	}
	return info
}

func TestASweepRemovesAFrozenQueueOnlyAfterItsMove(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := handedOver(s)
		for _, g := range []entry.GroupID{q.Group, q.Next} {
			if !expectAfterSweep(t, s, g, q.ID, 2).Frozen {
				t.Errorf("group %d has thawed the held queue, want it frozen", g)
			}
		}
		s.Submit(q.Next, queue.AppendArrived(nil, q.ID))
		finish(s, q)
		expectAfterSweep(t, s, q.Group, q.ID, 0)
		expectAfterSweep(t, s, q.Next, q.ID, 2)
	})
}

// A recovery from one broker may leave a topology that shows the move, and a new group that has never seen it.
func TestASweepBringsAFrozenQueueToTheHomeThatLacksIt(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := handedOver(s)
		s.Submit(q.Next, queue.AppendVacate(nil, q.ID, q.Epoch))
		finish(s, q)
		expectAfterSweep(t, s, q.Group, q.ID, 2)
		if expectAfterSweep(t, s, q.Next, q.ID, 0).ID != q.ID {
			t.Error("the new group lacks the queue, want it recreated")
		}
		expectAfterSweep(t, s, q.Group, q.ID, 0)
		expectAfterSweep(t, s, q.Next, q.ID, 2)
	})
}

// A survivor of the old group may have missed the whole move.
func TestASweepRemovesAnUnfrozenQueueThatItsHomeHas(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := handedOver(s)
		s.Submit(q.Next, queue.AppendArrived(nil, q.ID))
		finish(s, q)
		s.Submit(q.Group, queue.AppendCreate(queue.AppendVacate(nil, q.ID, q.Epoch), q.ID, queue.Settings{}))
		s.PublishHere(q.Group, q.ID, nil)
		expectAfterSweep(t, s, q.Group, q.ID, 0)
		expectAfterSweep(t, s, q.Next, q.ID, 2)
	})
}

// The topology of a recovered cluster may have missed the whole move.
func TestRescuedMessagesKeepTheirDelaysAndExceedTheLimit(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		s.Publish(q, 1)
		s.Submit(q.Group, queue.AppendConfigure(nil, q.ID, queue.Settings{LimitsLength: true, MaxLength: 1, Overflow: queue.RejectPublish}))
		other := 3 - q.Group
		s.Submit(other, queue.AppendCreate(nil, q.ID, queue.Settings{}))
		s.PublishHere(other, q.ID, nil)
		s.PublishHere(other, q.ID, queue.AppendDelay(nil, queue.Delay{For: time.Hour}))
		if left := expectAfterSweep(t, s, other, q.ID, 0); left.ID != 0 {
			t.Errorf("the other group keeps %+v, want nothing", left)
		}
		if home, _ := s.Inspect(q.Group, q.ID); home.Messages != 2 || home.Delayed != 1 {
			t.Errorf("BROKEN PROMISE: the queue has %d ready and %d delayed messages, want 2 and 1", home.Messages, home.Delayed)
		}
	})
}

func TestASweepRemovesTheHandOverOfACancelledMove(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := handedOver(s)
		s.Step(q.ID, q.Home())
		s.Step(q.ID, topology.Home{Group: q.Group})
		expectAfterSweep(t, s, q.Next, q.ID, 2) // The copying goes on, and a removal would drop its contents too.
		s.SetMove(q.ID, topology.Move{Failure: "given up"})
		expectAfterSweep(t, s, q.Next, q.ID, 0)
		if expectAfterSweep(t, s, q.Group, q.ID, 2).Frozen {
			t.Error("the queue's own group keeps it frozen, want it thawed")
		}
	})
}

func TestASweepDropsTheCopiesOfMovesThatHaveEnded(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		to := 3 - q.Group
		expect := func(id entry.QueueID, want bool) {
			t.Helper()
			expectAfterSweep(t, s, to, id, 0)
			if _, hasCopies := s.Inspect(to, id); hasCopies != want {
				t.Errorf("the group has copies for queue %d: %t, want %t", id, hasCopies, want)
			}
		}
		const deleted = 7
		epoch := s.SetMove(q.ID, topology.Move{To: to}).Epoch
		s.Submit(to, queue.AppendCopy(queue.AppendCopy(nil, q.ID, epoch, 1, 0), deleted, epoch, 1, 0))
		expect(q.ID, true)
		expect(deleted, false)
		s.SetMove(q.ID, topology.Move{Failure: "given up"})
		expect(q.ID, false)
	})
}
