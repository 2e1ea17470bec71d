package metadata

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// blockedPublisher is a broker whose client never finishes its publish.
type blockedPublisher struct{ Observer }

func (blockedPublisher) OnRelocated(ctx context.Context, _ uint64) {
	<-ctx.Done()
}

func TestABindStaysUnflushedWhileAPublishIsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.Histories.observer = blockedPublisher{}
		if got := s.Flushes.flushedUpTo(4); got != 4 {
			t.Errorf("without a bind, the broker has flushed up to %d, want the applied index 4", got)
		}
		s.Histories.bound(5, nil)
		s.Histories.bound(8, nil)
		if got := s.Flushes.flushedUpTo(9); got != 4 {
			t.Errorf("after binds at 5 and 8, the broker has flushed up to %d, want 4", got)
		}
	})
}

// idlePublisher is a broker whose clients have no publish to submit.
type idlePublisher struct{ deafObserver }

func (idlePublisher) OnRelocated(context.Context, uint64) {}

// heldStore has adopted a topology whose queue 1 is held. It also plays the leader of the queue's group.
type heldStore struct {
	*lonelyStore
	from      *gateway.Client
	submitted uint64        // the number of the group's last submission
	flushed   chan struct{} // closed at the end of the flush
}

func newHeldStore(t *testing.T, clients Observer) *heldStore {
	s, leader := &heldStore{lonelyStore: newLonelyStore(t), flushed: make(chan struct{})}, newLonelyStore(t)
	leader.replica.mu.state = topology.New()
	declare, err := topology.AppendDeclareQueue(nil, &topology.Queue{ID: 1, Group: 1, Vhost: "/", Name: "q", Durable: true})
	testsupport.Must(t, err)
	leader.apply(append(topology.AppendRaiseFormatLevel(nil, topology.MoveLevel), declare...))
	leader.apply(topology.AppendSetMove(nil, 1, 0, topology.Move{To: 2}))
	leader.apply(topology.AppendRelocationStep(nil, 1, leader.QueueByID(1).Epoch, topology.Home{Group: 1}, topology.Home{Group: 1, Next: 2}))
	s.replica.mu.state = leader.replica.mu.state

	s.Flushes.moves, s.Flushes.observer = new(gateway.Moves), clients
	for id := entry.GroupID(1); id <= 2; id++ {
		s.Gateways.Put(id, gateway.NewClient(gateway.Config{Group: id, Session: 1, Voters: 3, Remote: s, Moves: s.Flushes.moves}))
	}
	s.from = s.Gateways.Get(1)
	s.from.SetLeader("b2", 1)
	go func() {
		defer close(s.flushed)
		s.Flushes.flush(1, []topology.RelocatedQueue{{Now: s.QueueByID(1)}})
	}()
	synctest.Wait()
	return s
}

func (s *heldStore) SendTo(_ string, _ byte, m groupmsg.Message) bool {
	if submit, isSubmit := m.Body.(*groupmsg.Submit); isSubmit {
		s.submitted = submit.Seq
	}
	return true
}

// applyLast completes the group's last submission.
func (s *heldStore) applyLast() {
	s.from.Receive("b2", groupmsg.Message{Term: 1, Body: groupmsg.Results{{Seq: s.submitted, Outcome: raftgroup.Outcome{Index: 1}}}})
	synctest.Wait()
}

func (s *heldStore) expect(isHeld, isFlushed bool) {
	s.t.Helper()
	hasFlushed := false
	select {
	case <-s.flushed:
		hasFlushed = true
	default:
	}
	if held := s.from.IsElsewhere(1); held != isHeld || hasFlushed != isFlushed {
		s.t.Errorf("BROKEN PROMISE: the gateway holds the queue: %t, and the flush has ended: %t; want %t and %t",
			held, hasFlushed, isHeld, isFlushed)
	}
}

func TestAHoldIsFlushedOnceTheOldGroupHasTheEarlierRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newHeldStore(t, idlePublisher{})
		s.expect(true, false)
		s.applyLast()
		s.expect(true, true)
	})
}

func TestAGatewayHoldsAQueueOnlyAfterTheRoutedPublishes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		newHeldStore(t, blockedPublisher{}).expect(false, false)
	})
}
