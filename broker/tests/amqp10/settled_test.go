package amqp10

import (
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// heartbeat is the descriptor of a frame without a performative.
const heartbeat = 0

func TestTheBrokerSettlesAnOutcomeOnlyWhenItIsStored(t *testing.T) {
	t.Parallel()
	cluster := bt.StartCluster(t, 3, bt.KeepingClients, func(c *broker.Config) { c.Groups = 1 })
	leader := cluster.PreferredLeader(bt.FirstGroup)
	old := bt.NewClient(t, cluster.Brokers[leader])
	old.Declare("q", nil)
	old.PublishConfirmed("q", bt.Texts("1")...)
	s := dialRaw(t, cluster.Brokers[leader]).begin(0, wide)
	s.credit(s.receiver("/queues/q", unsettled), 0, 1, 0)
	s.expectMessage("1")
	mirrors := cluster.Others(leader)
	cluster.Stop(mirrors...)
	accepted := wire.NewComposite(nil, wire.Accepted).End()
	s.write(s.frame(wire.Disposition).Bool(true).Uint(0).Null(1).Bool(false).Encoded(accepted).EndFrame())
	if s.nextFrame().Descriptor != heartbeat { // The broker sends heartbeats while a connection waits for a group.
		t.Fatal(bt.BrokenPromise + "the broker has answered an outcome without a majority")
	}
	cluster.Start(mirrors...)
	f := s.nextPerformative()
	if f.Descriptor != wire.Disposition || !f.Fields[3].IsTrue() {
		t.Errorf("got the performative %#x with %v, want a disposition that settles", f.Descriptor, f.Fields[:5])
	}
}
