package membership

import (
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// joinAgain makes a broker join the cluster again, with a new data directory.
func joinAgain(c *bt.Cluster, name string) {
	c.T.Helper()
	config := c.Configs[name]
	config.Data, config.Cluster, config.Join = c.T.TempDir(), nil, []string{c.Configs["b1"].Cluster["b1"]}
	config.Backbone, config.Copies, config.Groups = bt.FreeAddress(c.T), 0, 0
	c.Configs[name] = config
	c.Start(name)
}

// A broker dies, another joins, and then the dead one is removed.
func TestADeadBrokerIsRemovedAfterAnotherHasJoined(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 3 })
	c.Stop("b3")
	c.Join("b4")
	c.Remove("b3")
	c.AwaitReplicas(3)
}

func TestNewBrokerReusesNameOfRemovedBroker(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 4)
	c.Stop("b2")
	c.Post("b1", "remove", apitypes.Member{Broker: "b3"}, 200)
	c.Eventually("b3 to be removed", func() bool { return c.IsRemoved("b3", "b1") })
	old := c.Brokers["b3"] // The removed broker may still be running.
	joinAgain(c, "b3")
	if err := <-old.Failed(); !errors.Is(err, broker.ErrRemoved) {
		t.Errorf("the first b3 stopped with %v, want ErrRemoved", err)
	}
	if err := old.Stop(t.Context()); err != nil {
		t.Error(err)
	}
	c.Start("b2") // b2 has missed both the removal and the join.
	c.Eventually("b2 and the new b3 to reach each other", func() bool { return c.Reaches("b2", "b3") && c.Reaches("b3", "b2") })
}

// While b2 is stopped, b1 needs b3 for a majority. So b3 leaves only when b2 is back.
func TestRemovedBrokerStaysUntilOthersHaveMajority(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	c.Stop("b2")
	c.Eventually("b1 to lose contact with b2", func() bool { return !c.Reaches("b1", "b2") })
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue)
	c.Post("b1", "remove", apitypes.Member{Broker: "b3"}, 200)
	for n := range uint64(20) {
		p.Publish("", "q", "m")
		p.ExpectAcks(n+1, n+1)
		<-time.After(100 * time.Millisecond)
	}
	c.Start("b2")
	if err := <-c.Brokers["b3"].Failed(); !errors.Is(err, broker.ErrRemoved) {
		t.Errorf("b3 stopped with %v, want ErrRemoved", err)
	}
	p.Publish("", "q", "m")
	p.ExpectAcks(21, 21)
}

// The first b3 died and was removed, and another broker has joined under its name.
func TestRemovedBrokerCannotRestartAfterItsNameIsReused(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := bt.StartFormedCluster(t, 4)
	first := c.Configs["b3"]
	c.Stop("b3")
	c.Remove("b3")
	joinAgain(c, "b3")
	for range 2 {
		b, err := broker.Start(t.Context(), first)
		if err == nil {
			err = errors.Join(<-b.Failed(), b.Stop(t.Context()))
		}
		if !errors.Is(err, broker.ErrRemoved) {
			t.Errorf("the first b3 stopped with %v, want ErrRemoved", err)
		}
	}
	c.Eventually("b1 to reach the new b3", func() bool { return c.Reaches("b1", "b3") })
}
