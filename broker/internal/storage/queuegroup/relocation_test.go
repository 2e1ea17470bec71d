package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

func asCarrier(c *queue.Consumer) {
	c.NoAck, c.Exclusive, c.Priority = true, true, gateway.RelocationPriority
}

// The carrier is the consumer that takes a queue's messages to the queue's new group. The carrier
// replaces the queue's other consumers, whose connections may be slow to switch to the new group. In
// this test, the next leader learns of the carrier before it learns of those consumers.
func TestExpelledConsumerKeepsUnackedMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, u.Loop.Term()})
	b2.consume(2, prefetch(2))
	u.publish(4)
	b2.expect("1 2")
	consumers := func(want int) {
		t.Helper()
		u.run()
		if n := u.Counts.Count(linkQueue).Consumers; n != want {
			t.Errorf("the queue has %d consumers, want %d", n, want)
		}
	}
	u.attachments.expel(linkQueue)
	b1.consume(1, asCarrier)
	b1.expect("3 4")
	consumers(2)

	u.leadsAnew("b1", "b2")
	b1.SetLeader("leader", u.Loop.Term())
	u.run()
	b2.SetLeader("leader", u.Loop.Term())
	u.run()
	b1.expect("")
	b2.expect("")
	u.expectLeft(0, 4)
	consumers(2)
	b2.settle(false, 1, 2)
	b2.leave(2)
	consumers(1)
	u.expectLeft(0, 2)
}

// leave detaches a consumer as release 0.6.0 does when the consumer follows its queue.
func (p *peerUnderTest) leave(id queue.ConsumerID) {
	p.Call(gateway.NewDetach(id, true), func(*gateway.Message) {})
}
