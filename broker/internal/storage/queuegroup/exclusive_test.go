package queuegroup

import (
	"errors"
	"testing"

	"github.com/mirrormq/mirrormq/queue"
)

func exclusively(c *queue.Consumer) { c.Exclusive = true }

// Regression: the new leader admitted the newcomer, cancelled the earlier consumer, and delivered that
// consumer's messages again without the flag.
func TestANewConsumerDoesNotDisplaceAnEarlierOneInAnElection(t *testing.T) {
	for _, exclusive := range [][2]bool{{true, true}, {true, false}, {false, true}} {
		u, b1, b2 := newLeaderWithTwoPeers(t)
		u.setConsensus(&laterConsensus{u.consensus, 1})
		b2.consume(9, func(c *queue.Consumer) { c.Exclusive = exclusive[0] })
		u.publish(1)
		b2.expect("1")
		u.leadsAnew("b1", "b2")
		b1.SetLeader("leader", 2)
		var refusal error
		newcomer := queue.Consumer{ID: 2, Channel: b1.holder, Queue: linkQueue, MaxUnwritten: 10, Exclusive: exclusive[1]}
		b1.Attach(newcomer, &b1.to, func(err error) { refusal = err })
		u.run()
		b2.SetLeader("leader", 2)
		b1.expect("")
		if !errors.Is(refusal, queue.ErrExclusiveUse) || b2.cancels != 0 {
			t.Fatalf("exclusive %v: the newcomer got %v and the earlier consumer %d cancels, want a refusal and 0", exclusive, refusal, b2.cancels)
		}
		u.publish(1)
		b2.expect("2")
	}
}

func TestAChannelKeepsItsMessagesIfItsConsumersSuccessorReportsFirst(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, 1})
	b2.consume(9, exclusively)
	u.publish(1)
	b2.expect("1")
	b2.deaf = true // The answer is lost, so the gateway still reports the consumer.
	b2.Detach(9, func() {})
	b1.consume(2, exclusively)
	u.run()
	u.leadsAnew("b1", "b2")
	b2.deaf = false
	b1.SetLeader("leader", 2)
	b2.SetLeader("leader", 2)
	b1.expect("")
	b2.CloseChannel(b2.holder, func() {})
	b1.expect("1r")
}

// A consumer that follows its queue to another group can be cancelled before it is attached there.
func TestACancelDoesNotOvertakeAWaitingNewcomer(t *testing.T) {
	u, b1, b2 := newLeaderWithTwoPeers(t)
	u.setConsensus(&laterConsensus{u.consensus, 1})
	u.leadsAnew("b1", "b2")
	b1.SetLeader("leader", 2)
	b1.consume(1)
	isAnswered := false
	b1.Detach(1, func() { isAnswered = true })
	u.run()
	b2.SetLeader("leader", 2)
	u.run()
	if n := u.Replica.Dispatcher.Consumers(linkQueue); n != 0 || !isAnswered {
		t.Errorf("the queue has %d consumers, and the cancel is answered: %v; want 0 and true", n, isAnswered)
	}
}
