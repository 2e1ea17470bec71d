package broker_test

import (
	"testing"
	"time"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func exclusiveQueue(m *amqp.QueueDeclare) { m.Exclusive = true }

// A living broker closes its port while it restarts its NATS server.
func TestAClosedPortDoesNotShortenTheGraceOfInMemoryQueues(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	bt.OpenChannelRaw(t, c.Address("b3")).Declare("own", exclusiveQueue)
	others := c.Brokers["b1"].Metadata()
	bt.Must(t, others.CatchUp(t.Context()))
	closed := time.Now()
	c.cut("b3")
	c.Eventually("the queue to be deleted", func() bool { return others.Queue("/", "own") == nil })
	if passed := time.Since(closed); passed < 2*time.Second {
		t.Errorf(bt.BrokenPromise+"the living broker's queue was deleted after %v, want at least 2 s", passed)
	}
}

// The topology's leader decides to delete a broker's queues, and is paused. The broker then reaches the
// next leader.
func TestADeposedLeaderCannotDeleteInMemoryQueues(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	var leader string
	var term uint64
	c.Eventually("a leader of the topology", func() bool {
		leader, term = c.Brokers["b1"].Gateways().Get(0).Known()
		return leader != ""
	})
	c.Stop(leader)
	owner := c.Others(leader)[0]
	bt.OpenChannelRaw(t, c.Address(owner)).Declare("own", exclusiveQueue)
	m := c.Brokers[owner].Metadata()
	bt.Must(t, m.MemoryQueues.DeleteLostQueues(t.Context(), m.MemoryGroup(), term, (*topology.Queue).InMemory))
	if m.Queue("/", "own") == nil {
		t.Error(bt.BrokenPromise + "the decision of a former leader has deleted a living broker's queue")
	}
}
