package membership

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker starts with a configuration that asks for more groups than the cluster has. Running
// brokers open the new groups at once, and a stopped broker opens them when it comes back.
func TestGroupsAreAddedWhileTheClusterRuns(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	groups := func(name string) int { return len(c.Status(name).Groups) - 1 }
	c.Stop("b3")
	c.Stop("b1")
	config := c.Configs["b1"]
	config.Groups = 4
	c.Configs["b1"] = config
	c.Start("b1")
	c.Eventually("b1 and b2 to have 4 queue groups", func() bool { return groups("b1") == 4 && groups("b2") == 4 })
	p := bt.Confirming(t, c.Address("b2"))
	for g := range entry.GroupID(4) {
		c.Leader(bt.FirstGroup + g) // A group gets new queues only once it has a leader.
	}
	for n := range 8 {
		p.Declare(fmt.Sprint(n), bt.DurableQueue)
		p.Publish("", fmt.Sprint(n), "1")
		p.ExpectAck(uint64(n) + 1)
	}
	c.Start("b3")
	b := c.Brokers["b3"]
	p = bt.Confirming(t, c.Address("b3"))
	used := make(map[entry.GroupID]bool)
	for n := range 8 {
		used[bt.GroupOf(t, b, fmt.Sprint(n))] = true
		if got := p.Drain(fmt.Sprint(n)); len(got) != 1 {
			t.Errorf(bt.BrokenPromise+"queue %d has %q, want 1 message", n, got)
		}
	}
	if groups("b3") != 4 || len(used) != 4 {
		t.Errorf("b3 has %d groups, and the queues are in the groups %v; want 4 groups, all used", groups("b3"), used)
	}
	for id := range used {
		if !c.HasReplica("b3", id) {
			t.Errorf("the broker has not opened group %d", id)
		}
	}
}

// A group's only replica moves away from the broker that founded the group, and then back. That broker's
// log is then empty, and must not be mistaken for the group's log.
func TestSingleCopyMovesAwayAndBack(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Copies = 1 })
	founder := c.Group("b1", bt.FirstGroup).Members[0]
	others := c.Others(founder)
	p := bt.Confirming(t, c.Address(others[1]))
	p.Declare("q", bt.DurableQueue)
	publish := func(from, to uint64) {
		for n := from; n < to; n++ {
			p.Publish("", "q", fmt.Sprint(n))
		}
		p.ExpectAcks(from+1, to)
	}
	place := func(name string) {
		c.Post("b1", "place", apitypes.GroupPlace{Group: 1, Brokers: []string{name}}, 200)
		c.AwaitReplicas(1)
	}
	publish(0, 300)
	place(others[0])
	publish(300, 400)
	place(founder)
	publish(400, 500)
	p.ExpectQueue("q", bt.Numbers(500)...)
}

// Copies are dropped and recreated while clients of all brokers publish and consume. The clients
// notice nothing.
func TestCopiesMoveUnderLoad(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 3 })
	const each = 200
	rounds := bt.Size(6, 2)
	clients := make(map[string]*bt.Raw)
	for _, name := range c.Names {
		p := bt.Confirming(t, c.Address(name))
		p.Declare("q "+name, bt.DurableQueue)
		clients[name] = p
	}
	sent := 0
	for round := range rounds {
		replicas := 3 - (round+1)%2*2 // alternates between 1 and 3
		c.Post(c.Names[round%3], "settings", apitypes.ClusterSettings{Replicas: replicas}, 200)
		for n := range each {
			for _, name := range c.Names {
				clients[name].Publish("", "q "+name, fmt.Sprint(sent+n))
			}
		}
		c.AwaitReplicas(replicas)
		for _, name := range c.Names {
			clients[name].ExpectAcks(uint64(sent)+1, uint64(sent+each))
		}
		sent += each
	}
	for i, name := range c.Names {
		reader := bt.Confirming(t, c.Address(c.Names[(i+1)%3]))
		reader.ExpectQueue("q "+name, bt.Numbers(sent)...)
	}
	c.Leader(entry.Topology)
}
