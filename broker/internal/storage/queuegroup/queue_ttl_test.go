package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: a consumer reattached while its queue's deletion was pending, and a deposed leader
// cancelled the consumer. That was wrong, because the queue still existed under the next leader.
func TestAConsumerIsCancelledOnceItsUnusedQueueIsGone(t *testing.T) {
	begin := func(t *testing.T) (u *leaderUnderTest, order *deposedConsensus, b2 *peerUnderTest) {
		u = newLeaderUnderTest(t, "b1", "b2")
		order = &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus}}
		u.setConsensus(order)
		b2 = u.peers[1]
		settings := queue.Settings{Vhost: "/", Name: "new", UnusedFor: time.Second}
		b2.Submit(&gateway.Submission{Ops: queue.AppendCreate(raftgroup.TakeOps(), newQueue, settings)})
		u.run()
		b2.consume(1, func(c *queue.Consumer) { c.Queue = newQueue })
		u.run()
		u.forget(b2, func() {})
		order.stalled = true
		u.clock = u.clock.Add(time.Minute)
		u.Wake()
		u.run()
		u.clock = u.clock.Add(time.Minute)
		u.Wake()
		u.run()
		if !u.ttl.isDeleting(newQueue) {
			t.Fatal("the queue's deletion is not pending")
		}
		b2.returns()
		if b2.cancels > 0 {
			t.Fatal("the consumer was cancelled before the queue was deleted")
		}
		return u, order, b2
	}
	t.Run("the leader stays in charge", func(t *testing.T) {
		u, order, b2 := begin(t)
		order.stalled = false
		u.Wake()
		u.run()
		if b2.cancels != 1 {
			t.Errorf("the consumer was cancelled %d times, want 1", b2.cancels)
		}
	})
	t.Run("the leader is deposed", func(t *testing.T) {
		u, order, b2 := begin(t)
		order.deposed = true
		u.Wake()
		u.run()
		order.deposed, order.stalled = false, false // The same group now acts as the next leader.
		u.Wake()
		u.run()
		b2.LaneRestored("leader")
		u.run()
		if n := u.Replica.Dispatcher.Consumers(newQueue); n != 1 || b2.cancels > 0 {
			t.Errorf("got %d consumers and %d cancels, want 1 and 0", n, b2.cancels)
		}
	})
}
