package broker

import (
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// changeMembers changes the cluster's members through a broker.
func (c *testCluster) changeMembers(by string, change func(*topology.Members)) {
	c.t.Helper()
	err := c.brokers[by].metadata.ChangeMembers(c.t.Context(), func(m *topology.Members) (*topology.Members, error) {
		next := m.Changed()
		change(next)
		return next, nil
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// settles waits until each group has the given number of copies, on the brokers that the topology
// names.
func (c *testCluster) settles(copies int) {
	c.t.Helper()
	c.eventually(fmt.Sprint(copies, " copies of each group"), func() bool {
		for _, name := range c.running() {
			b := c.brokers[name]
			for id := range b.layout.QueueGroups() {
				p := b.layout.Members().Groups[id]
				if len(p.Brokers) != copies || len(p.Before) > 0 || (b.groups.Get(id) != nil) != b.layout.HasCopy(name, id) {
					return false
				}
			}
		}
		return true
	})
}

// Copies are dropped and recreated while clients of all brokers publish and consume. The clients
// notice nothing.
func TestCopiesMoveUnderLoad(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups = 3 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	const rounds, each = 6, 200
	clients := make(map[string]*rawClient)
	for _, name := range c.names {
		p := confirming(t, c.address(name))
		p.declare("q "+name, durableQueue)
		clients[name] = p
	}
	sent := 0
	for round := range rounds {
		copies := uint64(3 - (round+1)%2*2) // 1 and 3
		c.changeMembers(c.names[round%3], func(m *topology.Members) { m.Copies = copies })
		for n := range each {
			for _, name := range c.names {
				clients[name].publish("", "q "+name, fmt.Sprint(sent+n))
			}
		}
		c.settles(int(copies))
		for _, name := range c.names {
			clients[name].acks(uint64(sent)+1, uint64(sent+each))
		}
		sent += each
	}
	for i, name := range c.names {
		reader := confirming(t, c.address(c.names[(i+1)%3]))
		got := reader.drain("q " + name)
		want := make([]string, sent)
		for n := range want {
			want[n] = fmt.Sprint(n)
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s: %d messages of %d, or in another order", name, len(got), sent)
		}
	}
	c.leader(entry.Topology)
}
