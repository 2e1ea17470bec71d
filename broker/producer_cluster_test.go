package broker_test

import (
	"maps"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// fromProducer sets a publish's producer and sequence headers, plus any other headers.
func fromProducer(producer string, sequence int64, others ...amqp.Table) func(*amqp.BasicPublish, *amqp.Properties) {
	return func(_ *amqp.BasicPublish, p *amqp.Properties) {
		p.Headers = amqp.Table{"x-producer": producer, "x-producer-sequence": sequence}
		for _, t := range others {
			maps.Copy(p.Headers, t)
		}
	}
}

// The leader dies before it has replicated some publishes. The producer republishes all unconfirmed
// messages through the other brokers, and some confirmed ones too.
func TestProducerFailsOverToOtherBrokers(t *testing.T) {
	t.Parallel()
	c, leader, mirrors := startLeaderAndMirrors(t)
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("q", bt.DurableQueue)
	p.Publish("", "q", "1", fromProducer("p", 1))
	p.Publish("", "q", "2", fromProducer("p", 2))
	p.ExpectAcks(1, 2)
	c.dropRaftFrom(leader, mirrors...)
	c.dropRaftFrom(mirrors[0], mirrors[1]) // Keep the mirrors from electing a new leader, which would confirm the publishes.
	c.dropRaftFrom(mirrors[1], mirrors[0])
	p.Publish("", "q", "3", fromProducer("p", 3))
	p.Publish("", "q", "4", fromProducer("p", 4))
	p.ExpectSilence()
	c.cut(leader)
	c.acceptRaftFrom(mirrors[0], mirrors[1])
	c.acceptRaftFrom(mirrors[1], mirrors[0])
	c.Leader(bt.FirstGroup, leader)

	second, third := bt.NewProducer(t, c.Address(mirrors[0]), "p"), bt.NewProducer(t, c.Address(mirrors[1]), "p")
	second.PublishSequences("q", 2, 3, 4, 5)
	third.PublishSequences("q", 1, 2, 3, 4, 5, 6)
	second.PublishSequences("q", 6, 7)
	third.ExpectSequences("q", 1, 2, 3, 4, 5, 6, 7)
}

// A broker freezes while it holds a client's publishes. The broker resumes after the client has
// republished the messages through another broker.
func TestALateDuplicateIsIgnored(t *testing.T) {
	t.Parallel()
	c, leader, mirrors := startLeaderAndMirrors(t)
	slow, other := bt.NewProducer(t, c.Address(mirrors[0]), "p"), bt.NewProducer(t, c.Address(mirrors[1]), "p")
	slow.Declare("q", nil)
	slow.PublishSequences("q", 1)

	still := c.Brokers[mirrors[0]].Gateways().Get(bt.FirstGroup)
	var late []*amqp091.DeferredConfirmation
	_, term := still.Known()
	still.SetLeader(mirrors[1], term) // mirrors[1] is not the real leader, so the gateway keeps the publishes.
	for n := int64(2); n <= 5; n++ {
		d, err := slow.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, slow.Message(n))
		bt.Must(t, err)
		late = append(late, d)
	}
	other.PublishSequences("q", 2, 3, 4, 5, 6)
	other.ExpectSequences("q", 1, 2, 3, 4, 5, 6)
	still.SetLeader(leader, term)
	for _, d := range late {
		if acked, err := d.WaitContext(t.Context()); err != nil || !acked {
			t.Errorf("the confirm of a late duplicate has acked=%v (error %v), want an ack", acked, err)
		}
	}
	other.ExpectSequences("q")
}

// If a duplicate asks for a stronger quorum than the original, it is confirmed only when the stronger
// quorum is met.
func TestADuplicateWaitsForItsOwnQuorum(t *testing.T) {
	t.Parallel()
	untilUndisturbed(t, confirmDuplicateAtItsQuorum)
}

func confirmDuplicateAtItsQuorum(t *testing.T) bool {
	c, leader, mirrors := startLeaderAndMirrors(t)
	mirror := mirrors[0]
	p := bt.Confirming(t, c.Address(leader))
	p.Declare("q", bt.DurableQueue)
	tenure := c.beginTenure(leader)
	c.dropRaftFrom(leader, mirror)
	p.Publish("", "q", "1", fromProducer("p", 1))
	p.ExpectAck(1)
	p.Publish("", "q", "1", fromProducer("p", 1, amqp.Table{queueargs.AckQuorumKey: "all"}))
	p.Publish("", "q", "1", fromProducer("p", 1))
	if !tenure.expectAck(p, 3) {
		return false
	}
	c.acceptRaftFrom(leader, mirror)
	p.ExpectAck(2)
	p.ExpectQueue("q", "1")
	return true
}
