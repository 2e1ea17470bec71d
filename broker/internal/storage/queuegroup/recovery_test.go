package queuegroup

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/queue"
)

// slowly is a helper that simulates a slow link. It passes a peer's messages to the leader one at a
// time. After each message, it runs the leader's loop until the leader is idle.
func (p *peerUnderTest) slowly() {
	port, slow := p.Remote.(link), true
	var waiting []groupmsg.Message
	p.Remote = link(func(m groupmsg.Message) bool {
		if slow {
			waiting = append(waiting, m)
			return true
		}
		return port(m)
	})
	p.LaneRestored("leader")
	for len(waiting) > 0 {
		port(waiting[0])
		waiting = waiting[1:]
		p.leader.run()
	}
	slow = false
}

// Regression: a leader was paused right after its own client had acked a message. When the broker
// woke up, its gateway reported the consumer to the new leader, and then sent the ack. In between,
// the consumer got the message again.
func TestAConsumerIsGivenNothingBeforeItsAcksAreApplied(t *testing.T) {
	u, _, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1)
	u.publish(2)
	b2.expect("1 2")
	u.forget(b2, func() { b2.settle(false, 1) })
	b2.slowly()
	b2.expect("")
	u.publish(1)
	b2.expect("3")
	u.expectLeft(0, 2)
}

// A client acks messages while its broker can't reach the leader. If another consumer gets one of
// these messages meanwhile, that consumer keeps it. The remaining messages count as settled once the
// broker is back, and are not delivered again.
func TestMessagesWithResubmittedAcksAreNotDelivered(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	order := u.makeStallable()
	b2.consume(1)
	u.publish(3)
	b2.expect("1 2 3")
	u.forget(b2, func() { b2.settle(false, 1, 2, 3) })
	b1.consume(2, prefetch(1))
	b1.expect("1r")
	order.stalled = true
	b2.slowly()
	b1.settle(false, 1)
	b1.expect("")
	b2.expect("")
	order.stalled = false
	u.expectLeft(0, 0)
}

// Regression: a message that a client had requeued went to a second client while the first client's
// broker was away. When that broker came back, the message was requeued again and went to a third
// client.
func TestStaleRequeueSparesReassignedMessage(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1)
	u.publish(2)
	b2.expect("1 2")
	u.forget(b2, func() { b2.settle(true, 1, 2) })
	b1.consume(2, prefetch(1))
	b1.expect("1r")
	b2.slowly()
	b1.expect("")
	b2.expect("2r")
	b1.settle(false, 1)
	b2.settle(false, 2)
	u.expectLeft(0, 0)
}

// The leader has applied a requeue and redelivered the message to the same consumer. Then the link
// breaks. The gateway has seen neither the reply nor the redelivery, so it repeats the requeue.
func TestRepeatedRequeueDoesNotStrandMessage(t *testing.T) {
	u, _, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1)
	u.publish(1)
	b2.expect("1")
	b2.deaf = true
	b2.settle(true, 1)
	b2.expect("")
	b2.resets()
	b2.returns()
	b2.expect("1r")
	b2.settle(false, 1)
	u.expectLeft(0, 0)
}

// A client requeues a message that it got with basic.get, and the requeue is lost on a link. The
// gateway repeats the requeue, and the message becomes ready.
func TestRequeueLostOnLinkIsRetried(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.publish(1)
	b2.ask()
	b2.expect("1")
	b2.mute = true
	b2.settle(true, 1)
	b2.resets()
	b2.returns()
	b1.consume(1)
	b1.expect("1r")
	u.expectLeft(0, 1)
}

// When a gateway resumes, it reports the channels that were opened while the link was broken, together
// with the older channels.
func TestConsumerAttachedDuringLinkOutageIsServed(t *testing.T) {
	u, _, b2 := newLeaderWithTwoPeers(t)
	b2.consume(1, prefetch(1))
	u.publish(1)
	b2.expect("1")
	b2.resets()
	b2.holder++
	b2.consume(2)
	b2.returns()
	u.publish(2)
	b2.expect("2 3")
}

// givenUp returns a leader that dropped b2 while b2's client held the given number of messages.
// The callback runs before the next term begins, and may give those messages to b1.
func givenUp(t *testing.T, messages int, between func(b1 *peerUnderTest)) (u *leaderUnderTest, b1, b2 *peerUnderTest) {
	u, b1, b2 = newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, 1})
	b2.consume(9)
	u.publish(messages)
	b2.expect("1 2 3"[:2*messages-1])
	b2.mute, b2.deaf = true, true
	u.BrokerLost("b2")
	u.run()
	between(b1)
	u.leadsAnew("b1", "b2")
	b2.mute, b2.deaf = false, false
	return u, b1, b2
}

// Regression: a broker that had been paused was the first to tell the next leader which messages it
// held. Other clients had since received and acked those messages, yet the broker delivered them
// again.
func TestDismissedBrokerCannotClaimReassignedMessages(t *testing.T) {
	for name, more := range map[string]func(*leaderUnderTest, *peerUnderTest){
		"the broker reports once": func(*leaderUnderTest, *peerUnderTest) {},
		"the broker reports again before it is answered": func(_ *leaderUnderTest, b2 *peerUnderTest) {
			b2.LaneBroken("leader")
			b2.LaneRestored("leader")
		},
		"the broker reports again because the answer was lost": func(u *leaderUnderTest, b2 *peerUnderTest) {
			b2.deaf = true
			u.run()
			b2.resets()
			b2.returns()
		},
	} {
		t.Run(name, func(t *testing.T) {
			u, b1, b2 := givenUp(t, 1, func(b1 *peerUnderTest) {
				b1.consume(2)
				b1.expect("1r")
			})
			b2.SetLeader("leader", 2)
			more(u, b2)
			u.run()
			b1.SetLeader("leader", 2)
			u.run()
			b2.CloseChannel(b2.holder, func() {})
			b1.expect("")
			b1.settle(false, 1)
			u.expectLeft(0, 0)
		})
	}
}

// Regression: a broker that had been paused was the first to report its consumer to the next leader.
// That leader then cancelled the consumer's successor, because one of the two was exclusive.
func TestADismissedConsumerDoesNotDisplaceItsSuccessor(t *testing.T) {
	for _, exclusive := range [][2]bool{{true, true}, {true, false}, {false, true}} {
		u, b1, b2 := newLeaderWithTwoPeers(t)
		u.setConsensus(&laterConsensus{u.consensus, 1})
		b2.consume(9, func(c *queue.Consumer) { c.Exclusive = exclusive[0] })
		u.run()
		b2.mute, b2.deaf = true, true
		u.BrokerLost("b2")
		u.run()
		b1.consume(2, func(c *queue.Consumer) { c.Exclusive = exclusive[1] })
		u.run()
		u.leadsAnew("b1", "b2")
		b2.mute, b2.deaf = false, false
		b2.SetLeader("leader", 2)
		u.run()
		b1.SetLeader("leader", 2)
		u.run()
		if b1.cancels != 0 || b2.cancels != 1 {
			t.Fatalf("exclusive %v: the successor was cancelled %d times and the dismissed consumer %d times, want 0 and 1", exclusive, b1.cancels, b2.cancels)
		}
		u.publish(1)
		b1.expect("1")
	}
}

// Regression: each new leader gave a whole prefetch to the consumers of a channel whose messages had several receivers.
func TestANewLeaderCountsEachConsumersMessages(t *testing.T) {
	u, b1, _ := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, 1})
	u.publish(9)
	b1.ask()
	b1.expect("1")
	b1.consume(1, prefetch(2))
	b1.expect("2 3")
	b1.consume(2, prefetch(1))
	b1.expect("4")
	for term := uint64(2); term <= 3; term++ {
		u.leadsAnew("b1")
		b1.SetLeader("leader", term)
		b1.expect("")
	}
	b1.settle(false, 1)
	b1.expect("")
	b1.settle(false, 4)
	b1.expect("5")
	b1.settle(false, 2, 3)
	b1.expect("6 7")
}

// Regression: a leader recorded b2's session in the log because of a consumer that held no messages.
// That leader was lost before b2 had finished reporting its unacked messages. The next leader then
// trusted b2's stale claims to messages.
func TestUntrustedSessionIsLoggedOnlyAfterResume(t *testing.T) {
	u, b1, b2 := givenUp(t, 1, func(b1 *peerUnderTest) {
		b1.consume(3)
		b1.expect("1r")
	})
	holder := b2.holder
	b2.holder++
	b2.consume(4) // This consumer is reported first.
	b2.SetLeader("leader", 2)
	u.run()
	u.leadsAnew("b1", "b2")
	b2.SetLeader("leader", 3)
	u.run()
	b1.SetLeader("leader", 3)
	u.run()
	b2.CloseChannel(holder, func() {})
	b2.expect("")
	b1.expect("")
	b1.settle(false, 1)
	u.expectLeft(0, 0)
}

// Regression: all brokers briefly lost contact with one another. No message was reassigned, yet
// clients got all their unacked messages again. In one case of this test, b2 becomes reachable only
// after the leader has changed.
func TestDismissedBrokerKeepsMessagesUnlessReassigned(t *testing.T) {
	for _, living := range [][]string{{"b1", "b2"}, {"b1"}} {
		t.Run(fmt.Sprint(living), func(t *testing.T) {
			u, b1, b2 := givenUp(t, 3, func(*peerUnderTest) {})
			u.leadsAnew(living...)
			b1.consume(2)
			b2.SetLeader("leader", 3)
			u.run()
			b1.SetLeader("leader", 3)
			b1.expect("")
			b2.expect("")
			b2.settle(false, 1, 2, 3)
			u.expectLeft(0, 0)
		})
	}
}

// Regression: a leader that lost contact with all other brokers proposed at once to requeue their
// messages. The requeue was committed when those brokers were back, and all messages were redelivered.
func TestIsolatedLeaderRequeuesNothing(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	order := u.makeStallable()
	b2.consume(1)
	u.publish(3)
	b2.expect("1 2 3")
	b1.consume(2)
	order.stalled, b2.mute, b2.deaf = true, true, true
	u.BrokerLost("b2")
	b1.expect("")
	b2.LaneBroken("leader")
	order.stalled = false
	u.broker.living = []string{"b2"}
	b1.expect("")
	b2.returns()
	b1.expect("")
	b2.expect("")
	b2.settle(false, 1, 2, 3)
	u.expectLeft(0, 0)
}

// Regression: two brokers were unreachable, and the first one that came back restored the majority.
// When the second came back a moment later, it had lost its unacked messages.
func TestLastBrokerToReconnectKeepsUnackedMessages(t *testing.T) {
	u := newLeaderUnderTest(t, "b1", "b2", "b3")
	order := u.makeStallable()
	b1, b2, b3 := u.peers[0], u.peers[1], u.peers[2]
	b2.consume(1)
	u.publish(3)
	b2.expect("1 2 3")
	b1.consume(2)
	order.stalled = true
	for _, p := range []*peerUnderTest{b2, b3} {
		u.BrokerLost(p.name)
		p.LaneBroken("leader")
	}
	u.run()
	u.clock = u.clock.Add(gateway.SuspectTimeout + 1)
	order.stalled = false
	u.broker.living = []string{"b1", "b3"}
	b3.returns()
	u.clock = u.clock.Add(gateway.AliveTime - 1)
	b1.expect("")
	b2.returns()
	b1.expect("")
	b2.LaneBroken("leader")
	u.BrokerLost("b2")
	b1.expect("1r 2r 3r")
}

// Regression: a dropped broker came back while its messages were being requeued. The leader refused
// its claim to these messages, and redelivered them.
func TestClaimSucceedsWhileRequeueIsPending(t *testing.T) {
	u, _, b2 := newLeaderWithTwoPeers(t)
	order := u.makeStallable()
	b2.consume(1)
	u.publish(3)
	b2.expect("1 2 3")
	b2.LaneBroken("leader")
	u.BrokerLost("b2")
	for u.Server.Session(2) != nil {
		u.Round()
	}
	order.stalled = true
	u.run()
	b2.returns()
	order.stalled = false
	b2.expect("")
	b2.settle(false, 1, 2, 3)
	u.expectLeft(0, 0)
}
