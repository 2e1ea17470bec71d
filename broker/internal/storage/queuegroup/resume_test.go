package queuegroup

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Regression: when a broker's link to the leader broke, all its unacked messages went to other
// consumers, although both brokers were alive.
func TestBrokerKeepsUnackedMessagesWhenLinkBreaks(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b1.consume(1, prefetch(2))
	b2.consume(2, prefetch(2))
	u.publish(6)
	b1.expect("1 3")
	b2.expect("2 4")

	b2.resets()
	b1.settle(false, 1, 3)
	b1.expect("5 6") // Other brokers are still served.
	u.publish(1)
	b2.settle(false, 4) // The ack is pending when the link is restored.
	b2.returns()
	b2.expect("7")
	b1.expect("")
	b1.settle(false, 5, 6)
	b2.settle(false, 2, 7)
	u.expectLeft(0, 0)
}

func TestLostDeliveriesAreResentToSameConsumer(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b1.consume(1, prefetch(3))
	b2.consume(2, prefetch(3))
	u.publish(2)
	b1.expect("1")
	b2.expect("2")
	b2.deaf = true
	u.publish(4)
	b1.expect("3 5")
	b2.resets()
	b1.settle(false, 1, 3, 5)
	b1.expect("")
	u.publish(2)
	b1.expect("7 8")
	b2.returns()
	b2.expect("4 6") // The lost messages arrive in order, and are not marked as redelivered.
	b1.expect("")
	b2.settle(false, 2, 4, 6)
	b1.settle(false, 7, 8)
	u.expectLeft(0, 0)

	// Lose deliveries again, this time while the gateway resumes.
	b2.deaf = true
	u.publish(4)
	b1.expect("9 11")
	for range 3 {
		b2.resets()
		b2.LaneRestored("leader")
		u.run()
	}
	b2.resets()
	b2.returns()
	b2.expect("10 12")
	b1.expect("")
}

func TestAcksLostOnLinkAreRetried(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2)
	u.publish(4)
	b2.expect("1 2 3 4")
	b1.consume(1)
	b2.mute = true
	b2.settle(false, 1, 2)
	b2.settle(true, 3)
	u.run()
	b2.resets()
	b1.expect("")
	b2.returns()
	b1.expect("3r")
	b2.expect("")
	u.expectLeft(0, 2)
}

func TestLostGetReplyIsResent(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.publish(3)
	b2.deaf = true
	b2.ask()
	u.run()
	b2.resets()
	b1.ask()
	b1.expect("2")
	b2.returns()
	b2.expect("1")
	b2.settle(false, 1)
	b2.ask()
	b2.expect("3")
	u.expectLeft(0, 2)
}

func TestNoAckConsumerGetsEachMessageOnceOverLossyLink(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2, withoutAcks)
	u.publish(3)
	b2.expect("1 2 3")
	b1.consume(1)
	b2.mute = true // b2 writes messages 1 and 2 to its client, but its report to the leader is lost.
	b2.Credit(2, 2, []entry.Range{{First: 1, Last: 2}})
	u.run()
	b2.resets()
	b2.returns()
	b2.expect("")
	u.expectLeft(0, 1)
	b2.deaf = true
	u.publish(2)
	b1.expect("4")
	b2.resets()
	b2.returns()
	b2.expect("5")
	b2.Credit(2, 2, []entry.Range{{First: 3, Last: 3}, {First: 5, Last: 5}})
	b1.settle(false, 4)
	u.expectLeft(0, 0)
}

// A delivery is lost, and the consumer is cancelled while the leader is unreachable. Regression: the
// lost message was never delivered to any consumer.
func TestLostDeliveryOfCancelledNoAckConsumerIsRequeued(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2, withoutAcks)
	b2.deaf, b2.mute = true, true
	u.publish(2)
	b2.Detach(2, func() {})
	u.run()
	b2.resets()
	b2.Limit(b2.holder, 5) // The consumer's channel stays open.
	b2.Tick()              // A cancel doesn't wait for an unreachable leader.
	b2.returns()
	b1.consume(1)
	b1.expect("1r 2r")
	b1.settle(false, 1, 2)
	u.expectLeft(0, 0)
}

func TestLostBrokersMessagesAreMarkedRedelivered(t *testing.T) {
	for name, goes := range map[string]func(*leaderUnderTest, *peerUnderTest){
		"the broker is lost":   func(u *leaderUnderTest, p *peerUnderTest) { u.BrokerLost(p.name) },
		"the broker restarts":  func(_ *leaderUnderTest, p *peerUnderTest) { p.start(99) },
		"the resume times out": func(u *leaderUnderTest, _ *peerUnderTest) { u.clock = u.clock.Add(gateway.SuspendTimeout); u.Wake() },
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newLeaderWithTwoPeers(t)
			b2.consume(2)
			u.publish(2)
			b2.expect("1 2")
			b1.consume(1)
			b2.resets()
			b1.expect("")
			u.clock = u.clock.Add(gateway.SuspendTimeout - 1)
			b1.expect("")
			goes(u, b2)
			b1.expect("1r 2r")
		})
	}
}

func TestALinksReturnsDoNotCountAsDeliveries(t *testing.T) {
	for name, goes := range map[string]func(*leaderUnderTest, *peerUnderTest){
		"the channel closes": func(_ *leaderUnderTest, p *peerUnderTest) { p.CloseChannel(p.holder, func() {}) },
		"the broker is lost": func(u *leaderUnderTest, p *peerUnderTest) { u.BrokerLost(p.name) },
		"a leader that never saw the consumer loses the broker": func(u *leaderUnderTest, p *peerUnderTest) {
			p.Detach(2, func() {})
			u.run()
			u.forget(p, func() {})
			p.returns()
			u.BrokerLost(p.name)
		},
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := newLeaderWithTwoPeers(t)
			u.Deaths.Worker = &deadLetterLog{}
			limited := queue.Settings{Vhost: "/", Name: "q", LimitsDeliveries: true}
			b1.Submit(&gateway.Submission{Ops: queue.AppendConfigure(nil, linkQueue, limited)})
			b2.consume(2, prefetch(2), func(c *queue.Consumer) { c.OfLink = true })
			u.publish(3)
			b2.expect("1 2")
			b2.Attach(queue.Consumer{ID: 3, Channel: b2.holder + 1, Queue: linkQueue}, &b2.to, func(error) {})
			b2.expect("3")
			goes(u, b2)
			b2.CloseChannel(b2.holder+1, func() {})
			u.run()
			b1.consume(1)
			b1.expect("1r 2r") // The client's message has exceeded the limit.
		})
	}
}

// The gateway has resumed already when the leader hears of the break, so only the leader knows of the suspension.
func TestAGatewayResumesAfterALateReportOfABrokenLink(t *testing.T) {
	u, _, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1)
	confirmed := false
	b2.Submit(&gateway.Submission{Ops: publishOps(), Done: func(o raftgroup.Outcome) { confirmed = o.Err == nil }})
	u.OnLoop(func() { u.LaneBroken(b2.name) })
	b2.expect("")
	u.clock = u.clock.Add(gateway.SuspendTimeout / 2)
	u.run()
	b2.Tick()
	b2.expect("1")
	if !confirmed {
		t.Error("the publish is not confirmed, want it confirmed")
	}
}

func TestChannelClosedDuringLinkOutageRequeuesItsMessages(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2)
	u.publish(2)
	b2.expect("1 2")
	b1.consume(1)
	b2.resets()
	b2.CloseChannel(b2.holder, func() {})
	b1.expect("")
	b2.returns()
	b1.expect("1r 2r")
	if n := u.Replica.Dispatcher.Consumers(linkQueue); n != 1 {
		t.Errorf("the queue has %d consumers, want 1", n)
	}
}

func TestResumeCancelsConsumerOfDeletedQueue(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(2)
	u.publish(1)
	b2.expect("1")
	b2.resets()
	b1.Submit(&gateway.Submission{Ops: queue.AppendDelete(raftgroup.TakeOps(), linkQueue, false)})
	b2.returns()
	if b2.cancels != 1 {
		t.Errorf("the consumer was cancelled %d times, want 1", b2.cancels)
	}
}

// A consumer's credit is the number of deliveries that may wait to be written to it. Messages that
// are lost on a link must not change the credit.
func TestConsumerCreditSurvivesBrokenLink(t *testing.T) {
	u := newLeaderUnderTest(t, "b1")
	b1 := u.peers[0]
	b1.consume(1, func(c *queue.Consumer) { c.MaxUnwritten = 4 })
	u.publish(4)
	b1.expect("1 2 3 4")
	u.publish(8)
	for range 3 {
		b1.mute = true
		b1.Credit(1, 1, nil)
		b1.resets()
		b1.returns()
	}
	b1.expect("5 6 7")
}
