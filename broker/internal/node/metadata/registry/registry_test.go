package registry_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/storetest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/policies"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// expectQueue checks that the registry and the queue's group both have the queue, or both lack it.
func expectQueue(t *testing.T, s *storetest.Store, q *topology.Queue, want bool) {
	t.Helper()
	synctest.Wait()
	registered, inGroup := s.QueueByID(q.ID) != nil, s.IsInGroup(q)
	if registered != want || inGroup != want {
		t.Errorf("queue %q is registered: %t, and in its group: %t; want %t for both", q.Name, registered, inGroup, want)
	}
}

func TestADeclareAndADeletionChangeTheRegistryAndTheGroup(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		expectQueue(t, s, q, true)
		if again := s.Declare("q"); again.ID != q.ID {
			t.Errorf("a second declare returned the queue %d, want %d", again.ID, q.ID)
		}
		_, err := s.Deleter.DeleteQueue(t.Context(), q, true, true)
		testsupport.Must(t, err)
		expectQueue(t, s, q, false)
	})
}

func TestOnlyAQueueThatItsGroupLacksIsUnregistered(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		kept, gone := s.Declare("kept"), s.Declare("gone")
		s.Submit(gone.Group, queue.AppendDelete(nil, gone.ID, false))
		_, err := s.Contents.MessageCount(t.Context(), gone)
		testsupport.ExpectError(t, "MessageCount", err, queue.ErrNoQueue)
		for _, q := range []*topology.Queue{kept, gone} {
			testsupport.Must(t, s.Removals.UnregisterMissing(t.Context(), q))
			expectQueue(t, s, q, q == kept)
		}
	})
}

// autoDeleted returns an auto-delete queue that its group has just deleted, and the fence from before that.
func autoDeleted(t *testing.T, s *storetest.Store) (q *topology.Queue, fence topology.Fence) {
	t.Helper()
	q, _, err := s.Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "q", Durable: true, AutoDelete: true, Type: "classic"})
	testsupport.Must(t, err)
	s.View(func(state *topology.State) { fence = state.RepairFence() })
	s.Submit(q.Group, queue.AppendDelete(nil, q.ID, false))
	return q, fence
}

func TestAnAutoDeletionDoesNotWaitForTheHoldOfAMove(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q, fence := autoDeleted(t, s)
		s.SetMove(q.ID, topology.Move{To: q.Group%2 + 1})
		s.Step(q.ID, topology.Home{Group: q.Group, Next: q.Group%2 + 1})
		synctest.Wait()
		s.Expiries.AutoDeleted(q.ID, fence, func() {})
		expectQueue(t, s, q, false)
	})
}

func TestAnAutoDeletionEndsARecreatedQueueUnlessThatIsInUse(t *testing.T) {
	for _, isUsed := range []bool{false, true} {
		storetest.Run(t, func(t *testing.T, s *storetest.Store) {
			q, fence := autoDeleted(t, s)
			_, err := s.Reconciler.Reconcile(t.Context(), s.Groups.Get(q.Group), nil)
			testsupport.Must(t, err)
			if isUsed {
				s.Publish(q, 1)
			}
			s.Expiries.AutoDeleted(q.ID, fence, func() {})
			expectQueue(t, s, q, isUsed)
		})
	}
}

func TestALateExpiryKeepsARecreatedQueue(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		s.Submit(q.Group, queue.AppendDelete(nil, q.ID, false))
		_, err := s.Reconciler.Reconcile(t.Context(), s.Groups.Get(q.Group), nil)
		testsupport.Must(t, err)
		s.Expiries.Expired(q.ID)
		expectQueue(t, s, q, true)

		s.Submit(q.Group, queue.AppendDelete(nil, q.ID, false))
		s.Expiries.Expired(q.ID)
		expectQueue(t, s, q, false)
	})
}

func TestAnUnregisteredQueueIsRemovedOnlyByTheSecondSweep(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := &topology.Queue{ID: 7, Group: 1, Name: "half declared"}
		s.Submit(q.Group, queue.AppendCreate(nil, q.ID, queue.Settings{}))
		left, err := s.Reconciler.Reconcile(t.Context(), s.Groups.Get(q.Group), map[entry.QueueID]bool{})
		testsupport.Must(t, err)
		if !s.IsInGroup(q) {
			t.Fatal("the first sweep has removed the queue, want it to wait for the declare")
		}
		_, err = s.Reconciler.Reconcile(t.Context(), s.Groups.Get(q.Group), left)
		testsupport.Must(t, err)
		expectQueue(t, s, q, false)
	})
}

func TestAMemoryQueueIsDiscardedOnlyAfterItsProcessHasEnded(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q, _, err := s.Declarer.DeclareQueue(t.Context(), topology.Queue{Vhost: "/", Name: "q", Exclusive: true, Owner: "c"})
		testsupport.Must(t, err)
		for _, running := range []uint64{s.Boot, s.Boot + 1} {
			testsupport.Must(t, s.MemoryQueues.DeleteMemoryQueues(t.Context(), storetest.Self, running))
			expectQueue(t, s, q, running == s.Boot)
		}
	})
}

func TestAPolicyReachesTheQueuesGroup(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		ops, err := topology.AppendPutPolicy(nil, &policies.Policy{Vhost: "/", Name: "p", Pattern: "q", ApplyTo: "queues", Definition: amqp.Table{"expires": int64(1000)}})
		testsupport.Must(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		testsupport.Must(t, s.Record(ctx, ops))
		testsupport.Must(t, s.Await(ctx, func(state *topology.State) bool { return state.QueueByID(q.ID) == nil }))
		expectQueue(t, s, q, false)
	})
}

// Moves and links drop a repeated id as a duplicate. The clock hardly moves here, so it can't tell the lives apart.
func TestEachLifeOfARecreatedQueueHasNewIDs(t *testing.T) {
	storetest.Run(t, func(t *testing.T, s *storetest.Store) {
		q := s.Declare("q")
		g := s.Groups.Get(q.Group)
		seen := map[entry.MessageID]bool{}
		testsupport.Must(t, s.Record(t.Context(), topology.AppendRaiseFormatLevel(nil, topology.FormatLevel)))
		for life := range 400 {
			s.Submit(q.Group, queue.AppendDelete(nil, q.ID, false))
			_, err := s.Reconciler.Reconcile(t.Context(), g, nil)
			testsupport.Must(t, err)
			last, err := raftgroup.AskReadOnly(t.Context(), g.Loop(), func() entry.MessageID { return g.State().Infos()[0].Last })
			testsupport.Must(t, err)
			if seen[last] {
				t.Fatalf("BROKEN PROMISE: life %d goes on after the id %d, as an earlier one did; want new ids", life, last)
			}
			seen[last] = true
		}
	})
}
