package broker

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// join starts another broker, which joins the others.
func (c *testCluster) join(name string) {
	c.t.Helper()
	c.joinAt(name, c.configs["b1"].ClusterSecret, c.configs["b1"].Cluster["b1"], c.configs["b1"].Cluster["b2"])
}

func (c *testCluster) joinAt(name, secret string, at ...string) {
	c.t.Helper()
	config := c.configs["b1"]
	config.Name, config.Data, config.Cluster = name, c.t.TempDir(), nil
	config.Join, config.ClusterSecret = at, secret
	config.Backbone = freeAddress(c.t, c.configs["b1"].Cluster)
	config.Copies, config.Groups = 0, 0
	c.names, c.configs[name] = append(c.names, name), config
	c.start(name)
}

// enter adds a member to the cluster without starting its broker.
func (c *testCluster) enter(name string) {
	c.t.Helper()
	err := c.brokers["b1"].metadata.ChangeMembers(c.t.Context(), func(m *topology.Members) (*topology.Members, error) {
		return cluster.Join(m, name, freeAddress(c.t, nil), 12345)
	})
	if err != nil {
		c.t.Fatal(err)
	}
}

// Two brokers join three under publishers and consumers, get their share of the queues, and come back
// after a restart.
func TestBrokersJoinWhileClientsGoOn(t *testing.T) {
	c := startCluster(t, 3, func(c *Config) { c.Groups = 5 })
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	p := confirming(t, c.address("b1"))
	const queues, each = 5, 400
	for q := range queues {
		p.declare(fmt.Sprint("q", q), durableQueue)
	}
	sent := uint64(0)
	publish := func() {
		for n := range each {
			p.publish("", fmt.Sprint("q", n%queues), fmt.Sprint(int(sent)+n))
		}
		p.acks(sent+1, sent+each)
		sent += each
	}
	publish()
	c.join("b4")
	publish()
	c.join("b5")
	c.eventually("every broker's share", func() bool {
		return !slices.ContainsFunc(c.names, func(name string) bool {
			b, copies, leads := c.brokers[name], 0, 0
			for id := range b.layout.QueueGroups() {
				if b.groups.Get(id) != nil {
					copies++
				}
				if b.layout.BrokersOf(id)[0] == name {
					leads++
				}
			}
			return copies != 3 || leads != 1
		})
	})
	c.settles(3)
	publish()
	c.eventually("the preferred leaders", func() bool {
		for id := range c.brokers["b1"].layout.QueueGroups() {
			if leader, _ := c.brokers["b1"].gateways.Get(id).Known(); leader != c.brokers["b1"].layout.BrokersOf(id)[0] {
				return false
			}
		}
		return true
	})
	c.stop("b4", "b5")
	c.start("b4", "b5")
	reader := confirming(t, c.address("b5"))
	for q := range queues {
		want := make([]string, 0, int(sent)/queues)
		for n := q; n < int(sent); n += queues {
			want = append(want, fmt.Sprint(n))
		}
		if got := reader.drain(fmt.Sprint("q", q)); !slices.Equal(got, want) {
			t.Errorf("queue %d: %d messages of %d, or in another order", q, len(got), len(want))
		}
	}
}

func TestWhoCanNotJoinIsToldWhy(t *testing.T) {
	c := startCluster(t, 3)
	c.eventually("the members", func() bool { return c.brokers["b1"].metadata.Members() != nil })
	for _, test := range []struct {
		what   string
		change func(*Config)
		want   string
	}{
		{"another secret", func(c *Config) { c.ClusterSecret = "of another" }, "secret"},
		{"both ways", func(c *Config) { c.Cluster = map[string]string{"b4": "127.0.0.1:1"} }, "give one"},
	} {
		config := c.configs["b1"]
		config.Name, config.Data, config.Cluster = "b4", t.TempDir(), nil
		config.Join, config.Backbone = []string{c.configs["b1"].Cluster["b1"]}, freeAddress(t, c.configs["b1"].Cluster)
		test.change(&config)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		b, err := Start(ctx, config)
		cancel()
		if err == nil {
			_ = b.Stop(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want an error with %q", test.what, err, test.want)
		}
	}
	if m := c.brokers["b1"].metadata.Members(); len(m.Brokers) != 3 || slices.ContainsFunc(m.Brokers, func(b topology.Member) bool { return b.State != topology.Active }) {
		t.Errorf("the members are %+v, want the 3 active founders", m.Brokers)
	}
}
