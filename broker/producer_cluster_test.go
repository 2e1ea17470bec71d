package broker

import (
	"maps"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/queueargs"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

// by sets a publish's producer and sequence headers, plus any other headers.
func by(producer string, sequence int64, others ...amqp.Table) func(*amqp.BasicPublish, *amqp.Properties) {
	return func(_ *amqp.BasicPublish, p *amqp.Properties) {
		p.Headers = amqp.Table{"x-producer": producer, "x-producer-sequence": sequence}
		for _, t := range others {
			maps.Copy(p.Headers, t)
		}
	}
}

// The leader dies with unreplicated publishes. The producer republishes all unconfirmed messages
// through the other brokers, and some confirmed ones too.
func TestAProducerGoesOnOverOtherBrokers(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(leader))
	p.declare("q", durableQueue)
	p.publish("", "q", "1", by("p", 1))
	p.publish("", "q", "2", by("p", 2))
	p.acks(1, 2)
	c.dropRaftFrom(leader, mirrors...)
	p.publish("", "q", "3", by("p", 3))
	p.publish("", "q", "4", by("p", 4))
	p.silent()
	c.cut(leader)
	c.leader(firstGroup, leader)

	second, third := newProducer(t, c.address(mirrors[0]), "p"), newProducer(t, c.address(mirrors[1]), "p")
	second.publishes("q", 2, 3, 4, 5)
	third.publishes("q", 1, 2, 3, 4, 5, 6)
	second.publishes("q", 6, 7)
	third.has("q", 1, 2, 3, 4, 5, 6, 7)
}

// A broker freezes while it holds a client's publishes. It wakes up after the client has
// republished them through another broker.
func TestALateDuplicateIsIgnored(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	slow, other := newProducer(t, c.address(mirrors[0]), "p"), newProducer(t, c.address(mirrors[1]), "p")
	slow.declare("q", nil)
	slow.publishes("q", 1)

	still := c.brokers[mirrors[0]].gateways.Get(firstGroup)
	var late []*amqp091.DeferredConfirmation
	still.Configure(func(*gateway.Config) { // The gateway is locked during this call.
		for n := int64(2); n <= 5; n++ {
			d, err := slow.PublishWithDeferredConfirmWithContext(t.Context(), "", "q", false, false, slow.numbered(n))
			must(t, err)
			late = append(late, d)
		}
		other.publishes("q", 2, 3, 4, 5, 6)
		other.has("q", 1, 2, 3, 4, 5, 6)
	})
	for _, d := range late {
		if acked, err := d.WaitContext(t.Context()); err != nil || !acked {
			t.Errorf("a late duplicate: acked %v, error %v; want an ack", acked, err)
		}
	}
	other.has("q")
}

// All brokers stop, which writes checkpoints.
func TestAClusterRemembersProducersOverARestart(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	p := newProducer(t, c.address(leader), "p")
	p.declare("q", nil)
	p.publishes("q", 1, 3)
	p.publishes("q", 4)
	c.stop(c.running()...)
	c.start(c.names...)
	p = newProducer(t, c.address(c.leader(firstGroup)), "p")
	p.publishes("q", 1, 2, 3, 4, 5)
	p.has("q", 1, 3, 4, 2, 5)
}

// Only the commit shows whether a producer's publish is a duplicate, so its confirm waits for the
// commit even with a weaker quorum. A duplicate follows the original in the log, so the original is
// at least as durable.
func TestAProducersPublishIsNotConfirmedBeforeItsCommit(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirrors := c.others(leader)
	p := confirming(t, c.address(leader))
	p.declare("weak", ackQuorum("leader"))
	p.publish("", "weak", "1", by("p", 1))
	p.acked(1)
	c.dropRaftFrom(leader, mirrors...)
	p.publish("", "weak", "2", by("p", 2))
	p.publish("", "weak", "2", by("p", 2))
	p.publish("", "weak", "1", by("p", 1))
	p.publish("", "weak", "plain")
	p.acked(5)
	c.acceptRaftFrom(leader, mirrors...)
	p.acks(2, 4)
	if got := p.drain("weak"); !slices.Equal(got, []string{"1", "2", "plain"}) {
		t.Errorf("the queue has %q, want 1, 2 and plain", got)
	}
}

// A duplicate with a stronger quorum than the original is confirmed only when that quorum is met.
func TestADuplicateWaitsForItsOwnQuorum(t *testing.T) {
	c := startCluster(t, 3)
	leader := c.leader(firstGroup)
	mirror := c.others(leader)[0]
	p := confirming(t, c.address(leader))
	p.declare("q", durableQueue)
	c.dropRaftFrom(leader, mirror)
	p.publish("", "q", "1", by("p", 1))
	p.acked(1)
	p.publish("", "q", "1", by("p", 1, amqp.Table{queueargs.AckQuorumKey: "all"}))
	p.publish("", "q", "1", by("p", 1))
	p.acked(3)
	c.acceptRaftFrom(leader, mirror)
	p.acked(2)
	if got := p.drain("q"); !slices.Equal(got, []string{"1"}) {
		t.Errorf("the queue has %q, want only 1", got)
	}
}
