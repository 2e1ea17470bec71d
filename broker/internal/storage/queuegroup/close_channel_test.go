package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/queue"
)

// To requeue the messages of closed channels, the leader must scan all unacked messages of the queue.
func TestChannelsThatCloseTogetherShareOneRequeue(t *testing.T) {
	const channels = 50
	for name, end := range map[string]func(*peerUnderTest){
		"the clients disconnect": func(p *peerUnderTest) {
			for i := range queue.ChannelID(channels) {
				p.CloseChannel(i+1, func() {})
			}
		},
		"the clients' broker restarts": func(p *peerUnderTest) { p.start(99) },
	} {
		t.Run(name, func(t *testing.T) {
			u := newLeaderUnderTest(t, "b1", "b2")
			p := u.peers[1]
			for p.holder = 1; p.holder <= channels; p.holder++ {
				p.consume(queue.ConsumerID(p.holder))
			}
			u.run()
			p.deaf = true // The deliveries stay in transit, so the peer does not receive them.
			u.publish(channels)
			u.expectLeft(0, channels)
			order := &heldConsensus{Consensus: u.consensus, held: true}
			u.setConsensus(order)
			end(p)
			u.run()
			if n := u.requeues.pending[linkQueue]; n != 1 {
				t.Errorf("got %d requeues, want 1", n)
			}
			order.held = false
			u.expectLeft(channels, 0)
			u.expectAfter(absenceGrace, true) // A deaf broker never reports that it has no consumers.
			if u.broker.orphaned != 1 {
				t.Errorf("the queue lost its last consumer %d times, want 1", u.broker.orphaned)
			}
		})
	}
}

func TestARequestAfterACloseFindsTheChannelClosed(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	p := u.peers[0]
	p.consume(1, prefetch(1))
	u.run()
	p.deaf = true
	u.publish(2)
	p.deaf = false
	p.CloseChannel(p.holder, func() {})
	p.holder++
	p.consume(2)
	p.expect("1r 2")
}
