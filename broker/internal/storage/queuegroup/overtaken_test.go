package queuegroup

import "testing"

// Regression: a leader was killed while a message was in flight to one consumer, and a later message
// had already reached a second consumer. The second consumer then got the earlier message without the
// redelivered flag.
func TestDeliveryLostWithLeaderIsMarkedRedelivered(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	order := &deposedConsensus{stalledConsensus: stalledConsensus{Consensus: u.consensus}}
	u.setConsensus(order)
	u.broker.living = []string{"b1", "b2"}
	b1.consume(1, prefetch(1))
	b2.consume(2, prefetch(1))
	u.run()
	b1.deaf = true
	u.publish(3)
	b2.expect("2")
	order.deposed = true
	u.Wake()
	u.run()
	b1.LaneBroken("leader")
	b1.CloseChannel(b1.holder, func() {})
	order.deposed = false
	b1.returns()
	b2.settle(false, 2)
	b2.LaneRestored("leader")
	b2.expect("1r")
	b2.settle(false, 1)
	b2.expect("3")
}
