package membership

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Two brokers join a cluster of three while clients publish and consume. The new brokers add a
// group each, get their share of the replicas, and reconnect after a restart. No queue changes its group.
func TestBrokersJoinWithActiveClients(t *testing.T) {
	t.Parallel()
	const groups = 5
	c := bt.StartFormedCluster(t, 3, func(c *broker.Config) { c.Groups = 0 })
	p := bt.Confirming(t, c.Address("b1"))
	const queues, each = 5, 400
	var homes [queues]entry.GroupID
	for q := range queues {
		p.Declare(fmt.Sprint("q", q), bt.DurableQueue)
		homes[q] = bt.GroupOf(t, c.Brokers["b1"], fmt.Sprint("q", q))
	}
	sent := uint64(0)
	publish := func() {
		for n := range each {
			p.Publish("", fmt.Sprint("q", n%queues), fmt.Sprint(int(sent)+n))
		}
		p.ExpectAcks(sent+1, sent+each)
		sent += each
	}
	publish()
	c.Join("b4")
	publish()
	c.Join("b5")
	awaitRebalance(c, "every broker to get its share of replicas and leaders", func() bool {
		return !slices.ContainsFunc(c.Names, func(name string) bool {
			replicas, leads := 0, 0
			for _, g := range c.Status(name).Groups {
				if g.Kind == "queues" && g.Role != "none" {
					replicas++
				}
				if g.Kind == "queues" && g.Preferred == name {
					leads++
				}
			}
			return replicas != 3 || leads != 1
		})
	})
	c.AwaitReplicas(3)
	publish()
	for g := range entry.GroupID(groups) {
		awaitPreferredLeader(c, bt.FirstGroup+g)
	}
	for q := range queues {
		if got := bt.GroupOf(t, c.Brokers["b1"], fmt.Sprint("q", q)); got != homes[q] {
			t.Fatalf("queue %d is in group %d, want it still in group %d", q, got, homes[q])
		}
	}
	c.Stop("b4", "b5")
	c.Start("b4", "b5")
	reader := bt.Confirming(t, c.Address("b5"))
	for q := range queues {
		want := make([]string, 0, int(sent)/queues)
		for n := q; n < int(sent); n += queues {
			want = append(want, fmt.Sprint(n))
		}
		reader.ExpectQueue(fmt.Sprint("q", q), want...)
	}
}

func TestJoinExplainsRefusals(t *testing.T) {
	t.Parallel()
	c := bt.StartFormedCluster(t, 3)
	for _, test := range []struct {
		what   string
		change func(*broker.Config)
		want   string
	}{
		{"wrong cluster secret", func(c *broker.Config) { c.ClusterSecret = "of another" }, "secret"},
		{"the name of a running broker", func(c *broker.Config) { c.Name, c.Groups = "b2", 0 }, "has a broker called b2"},
		{"both Cluster and Join", func(c *broker.Config) { c.Cluster = map[string]string{"b4": bt.FreeAddress(t)} }, "give only one"},
	} {
		config := c.Configs["b1"]
		config.Name, config.Data, config.Cluster = "b4", t.TempDir(), nil
		config.Join, config.Backbone = []string{c.Configs["b1"].Cluster["b1"]}, bt.FreeAddress(t)
		test.change(&config)
		ctx, cancel := context.WithTimeout(t.Context(), 3*bt.Timeout)
		b, err := broker.Start(ctx, config)
		cancel()
		if err == nil {
			_ = b.Stop(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: got %v, want an error with %q", test.what, err, test.want)
		}
	}
	if m := c.Status("b1"); len(m.Brokers) != 3 || slices.ContainsFunc(m.Brokers, func(b apitypes.Broker) bool { return b.State != "active" || !b.Running || b.DataLost }) {
		t.Errorf("the members are %+v, want the 3 active founders", m.Brokers)
	}
}
