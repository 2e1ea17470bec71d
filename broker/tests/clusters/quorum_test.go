package clusters

import (
	"testing"

	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
)

func TestQuorumAllWaitsForStoppedBroker(t *testing.T) {
	t.Parallel()
	c := bt.StartCluster(t, 3)
	leader := c.PreferredLeader(bt.FirstGroup)
	mirrors := c.Others(leader)
	p := bt.Confirming(t, c.Address(mirrors[0]))
	p.Declare("usual", bt.DurableQueue)
	p.Declare("all", bt.AckQuorum("all"))
	p.Declare("three", bt.AckQuorum(3))
	p.Publish("", "all", "0")
	p.Publish("", "usual", "0", bt.AtLeast(3))
	p.ExpectAcks(1, 2)

	c.Stop(mirrors[1])
	p.Publish("", "all", "1")
	p.Publish("", "three", "1")
	p.Publish("", "usual", "1", bt.AtLeast("all"))
	p.Publish("", "usual", "2")
	p.ExpectAck(6) // This confirm doesn't wait for the earlier ones.

	// Pending publishes keep waiting under the next leader, and are enqueued only once.
	c.Transfer(bt.FirstGroup, mirrors[0])
	p.Publish("", "usual", "3")
	p.ExpectAck(7)
	c.Start(mirrors[1])
	p.ExpectAcks(3, 5)
	p.ExpectQueue("all", "0", "1")
	p.ExpectQueue("usual", "0", "1", "2", "3")
}
