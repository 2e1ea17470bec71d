package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// A broker starts with more groups than the cluster has. Running brokers open the new groups at
// once, and a stopped broker opens them when it comes back.
func TestGroupsAreAddedWhileTheClusterRuns(t *testing.T) {
	c := startCluster(t, 3)
	groups := func(name string) int { return c.brokers[name].layout.Groups() }
	c.eventually("the members", func() bool { return c.brokers["b2"].metadata.Members() != nil })
	c.stop("b3")
	c.stop("b1")
	config := c.configs["b1"]
	config.Groups = 4
	c.configs["b1"] = config
	c.start("b1")
	c.eventually("the groups", func() bool { return groups("b1") == 4 && groups("b2") == 4 })
	p := confirming(t, c.address("b2"))
	c.leader(firstGroup + 3) // New queues wait for it.
	for n := range 8 {
		p.declare(fmt.Sprint(n), durableQueue)
		p.publish("", fmt.Sprint(n), "1")
		p.acked(uint64(n) + 1)
	}
	c.start("b3")
	b := c.brokers["b3"]
	p = confirming(t, c.address("b3"))
	used := make(map[entry.GroupID]bool)
	for n := range 8 {
		used[b.metadata.Queue("/", fmt.Sprint(n)).Group] = true
		if got := p.drain(fmt.Sprint(n)); len(got) != 1 {
			t.Errorf("queue %d has %q, want 1 message", n, got)
		}
	}
	if groups("b3") != 4 || len(used) != 4 {
		t.Errorf("%d groups, queues are in %v; want 4 groups, all used", groups("b3"), used)
	}
	for id := range b.layout.QueueGroups() {
		if b.groups.Get(id) == nil {
			t.Errorf("the broker has not opened group %d", id)
		}
	}
}

// The cluster's stored members override a broker's flags.
func TestTheClustersMembersComeBeforeTheFlags(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool {
		return !slices.ContainsFunc(c.names, func(name string) bool { return c.brokers[name].metadata.Members() == nil })
	})
	before := c.brokers["b3"].metadata.Members()
	c.stop("b3") // The broker persists the members before it stops.
	config := c.configs["b3"]
	config.Copies, config.Cluster = 2, map[string]string{"b3": config.Cluster["b3"], "b1": config.Cluster["b1"], "b4": "127.0.0.1:1"}
	c.configs["b3"] = config
	c.start("b3")
	b := c.brokers["b3"]
	if names := b.layout.Names(); !slices.Equal(names, c.names) || b.layout.Copies() != 3 || b.config.Cluster["b2"] != c.configs["b2"].Cluster["b2"] {
		t.Errorf("brokers %q at %v, %d copies; want the stored members and 3 copies", names, b.config.Cluster, b.layout.Copies())
	}
	c.eventually("the members again", func() bool { m := b.metadata.Members(); return m != nil && m.Cluster == before.Cluster })
	for i, m := range b.metadata.Members().Brokers {
		if m.Number != uint64(i+1) || m.State != topology.Active || m.RaftID() != c.brokers[m.Name].layout.ID() || len(m.AMQP) == 0 {
			t.Errorf("the member is %+v, want it active, with its number, raft id and AMQP address", m)
		}
	}
	c.leader(entry.Topology)
}
