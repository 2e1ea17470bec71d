package broker_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// testCluster adds fault injection and checks that need access to a broker's internals.
type testCluster struct{ *bt.Cluster }

func startCluster(t testing.TB, n int, change ...func(*broker.Config)) *testCluster {
	t.Helper()
	return &testCluster{bt.StartCluster(t, n, change...)}
}

func startFormedCluster(t testing.TB, n int, change ...func(*broker.Config)) *testCluster {
	t.Helper()
	return &testCluster{bt.StartFormedCluster(t, n, change...)}
}

// cut disconnects a broker from the backbone for good. To the others it looks killed, but it keeps
// running and serving its clients.
func (c *testCluster) cut(name string) {
	c.T.Helper()
	c.Isolated[name] = true
	if err := c.Brokers[name].Cluster().Disconnect(); err != nil {
		c.T.Fatal(err)
	}
}

// dropRaftFrom makes the named brokers drop all raft messages from one broker. They still see that
// it is alive.
func (c *testCluster) dropRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.Brokers[name].Cluster().SetTrusted(from, false)
	}
}

// acceptRaftFrom ends dropRaftFrom.
func (c *testCluster) acceptRaftFrom(from string, names ...string) {
	for _, name := range names {
		c.Brokers[name].Cluster().SetTrusted(from, true)
	}
}

// applied waits until the named brokers have applied as much of a group as the broker "from".
func (c *testCluster) applied(g entry.GroupID, from string, names ...string) {
	c.T.Helper()
	index := c.Brokers[from].Groups().Get(g).Applied()
	c.Eventually("the mirrors to catch up", func() bool {
		return !slices.ContainsFunc(names, func(name string) bool { return c.Brokers[name].Groups().Get(g).Applied() < index })
	})
}

// promotion waits until a broker knows the successor of a term's leader, and returns the record of
// that promotion.
func (c *testCluster) promotion(name string, g entry.GroupID, term uint64) (first elect.Promotion) {
	c.T.Helper()
	cluster := c.Brokers[name].Cluster()
	c.Eventually("the record of the promotion", func() bool {
		promotions, _, _ := cluster.Promotions()
		for _, p := range promotions {
			if p.Group == g && p.Term > term && (first.Term == 0 || p.Term < first.Term) {
				first = p
			}
		}
		return first.Term != 0
	})
	return first
}

// enter adds a member to the cluster without starting its broker.
func (c *testCluster) enter(name string) {
	c.T.Helper()
	err := c.Brokers["b1"].Metadata().ChangeMembers(c.T.Context(), func(m *topology.Members) (*topology.Members, error) {
		return cluster.Join(m, name, bt.FreeAddress(c.T), 12345)
	})
	if err != nil {
		c.T.Fatal(err)
	}
}

// changeMembers changes the cluster's members through a broker.
func (c *testCluster) changeMembers(by string, change func(*topology.Members)) {
	c.T.Helper()
	err := c.Brokers[by].Metadata().ChangeMembers(c.T.Context(), func(m *topology.Members) (*topology.Members, error) {
		next := m.NextVersion()
		change(next)
		return next, nil
	})
	if err != nil {
		c.T.Fatal(err)
	}
}

// moveQueue moves a queue through a broker, and waits until the former group has dropped the queue.
func (c *testCluster) moveQueue(by, name string, to entry.GroupID) {
	c.T.Helper()
	b := c.Brokers[by]
	q := b.Metadata().Queue("/", name)
	c.Eventually("the brokers to pause their publishes", func() bool {
		moved, err := b.Metadata().RelocateQueues(c.T.Context(), []entry.QueueID{q.ID}, to)
		if errors.Is(err, metadata.ErrNotNow) {
			return false
		}
		if err != nil || len(moved) != 1 {
			c.T.Fatalf("queue %s does not move from %d to %d: %v", name, q.Group, to, err)
		}
		return true
	})
	c.Eventually(fmt.Sprint("queue in group ", to), func() bool { return b.Metadata().Queue("/", name).Home() == topology.Home{Group: to} })
}
