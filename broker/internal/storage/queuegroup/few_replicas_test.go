package queuegroup

import (
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// fewReplicas is a Consensus that commits entries but never confirms them at an ack quorum. This
// happens, for example, when one of four replicas is being replaced and another is down.
type fewReplicas struct{ raftgroup.Consensus }

func (fewReplicas) ConfirmedIndex(replicate.Quorum) uint64 { return 0 }

// Regression: nothing was delivered for up to --publish-timeout, because the ops that precede
// deliveries waited for the ack quorum.
func TestDeliveryDoesNotWaitForAckQuorum(t *testing.T) {
	u := newLeaderUnderTest(t, "b1", "b2")
	u.setConsensus(fewReplicas{u.consensus})
	u.peers[1].consume(1)
	u.publish(1)
	u.peers[1].expect("1")
}

// Regression: a rejection was never answered, although the op that marks the message as redelivered
// was committed.
func TestRejectionDoesNotWaitForAckQuorum(t *testing.T) {
	u := newConfiguredLeader(t, raftgroup.Config{ConfirmTimeout: time.Minute}, "b1", "b2")
	worker := &deadLetterLog{}
	u.Deaths.Worker = worker
	b2 := u.peers[1]
	b2.consume(1)
	u.publish(1)
	b2.expect("1")
	u.setConsensus(fewReplicas{u.consensus})
	b2.DeadLetter(b2.holder, &topology.Queue{ID: linkQueue}, []entry.Range{{First: 1, Last: 1}}, func() {})
	u.run()
	worker.taken[0].Done() // The message could not be dead-lettered.
	u.run()
	u.clock = u.clock.Add(time.Minute + time.Second)
	u.Tick()
	u.run()
	if b2.Unacked(b2.holder, linkQueue).Has(1) {
		t.Error("b2 still holds the rejected message")
	}
}
