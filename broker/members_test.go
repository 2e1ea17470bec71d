package broker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker"
	bt "github.com/mirrormq/mirrormq/broker/internal/brokertest"
	"github.com/mirrormq/mirrormq/broker/internal/node/datadir"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/log"
)

func TestClientsReceiveAllBrokerAddresses(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3)
	told := func(name string) []string {
		conn, err := amqp091.Dial("amqp://guest:guest@" + c.Address(name))
		bt.Must(t, err)
		defer conn.Close()
		list, _ := conn.Properties["cluster_nodes"].([]any)
		var urls []string
		for _, u := range list {
			urls = append(urls, fmt.Sprint(u))
		}
		return urls
	}
	all := func(name string) func() bool {
		return func() bool {
			urls := told(name)
			if len(urls) > 0 && urls[0] != "amqp://"+c.Address(name) {
				t.Fatalf("%s lists %s first, want its own address", name, urls[0])
			}
			var want []string
			for _, name := range c.Names {
				want = append(want, "amqp://"+c.Address(name))
			}
			slices.Sort(urls)
			return slices.Equal(urls, slices.Sorted(slices.Values(want)))
		}
	}
	for _, name := range c.Names {
		c.Eventually("broker "+name+" to advertise the addresses of all brokers", all(name))
	}
	// After a restart the broker listens on another port, and the old port is no longer advertised.
	gone := c.Address("b3")
	c.Stop("b3")
	c.Eventually("b3 to be listed last", func() bool { return told("b1")[2] == "amqp://"+gone })
	c.Start("b3")
	for _, name := range c.Names {
		c.Eventually(name+" to advertise the current addresses", all(name))
	}
	// Loopback addresses are useless to a remote client.
	if urls := c.Brokers["b1"].Cluster().Statuses.ClientAddresses(&net.TCPAddr{IP: net.IPv4(10, 0, 0, 1)}); len(urls) > 0 {
		t.Errorf("a remote client gets the addresses %v, want none", urls)
	}
}

// b2 is a founder of the cluster, and b3 joined later. Each changes its address while the other is
// stopped, so each knows only the other's old address.
func TestBrokersReconnectAfterAddressChanges(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 2)
	c.Join("b3")
	c.Eventually("b3 to become a voter, and b2 to announce its first address", func() bool {
		return c.Brokers["b1"].Layout().Members().Member(3).State == memberlist.Active && len(c.Brokers["b1"].Layout().Members().Member(2).Announced) > 0
	})
	c.Stop("b2", "b3")
	b2, b3 := c.Configs["b2"], c.Configs["b3"]
	b2.Cluster = maps.Clone(b2.Cluster)
	b2.Cluster["b2"] = bt.FreeAddress(t)
	b3.Backbone = bt.FreeAddress(t)
	c.Configs["b2"], c.Configs["b3"] = b2, b3
	c.Start("b2", "b3")
	for name, b := range c.Brokers {
		c.Eventually(name+" to know the new addresses", func() bool {
			return b.Cluster().Roster.Address("b2") == b2.Cluster["b2"] && b.Cluster().Roster.Address("b3") == b3.Backbone
		})
	}
	c.Stop("b1")
	c.Leader(entry.Topology)
}

// The cluster's stored member list overrides a broker's flags.
func TestStoredMembersOverrideFlags(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 3)
	before := c.Brokers["b3"].Metadata().Members()
	c.Stop("b3") // The broker persists the members before it stops.
	config := c.Configs["b3"]
	config.Copies, config.Cluster = 2, map[string]string{"b3": config.Cluster["b3"], "b1": config.Cluster["b1"], "b4": bt.FreeAddress(t)}
	c.Configs["b3"] = config
	c.Start("b3")
	b := c.Brokers["b3"]
	if names := b.Layout().Names(); !slices.Equal(names, c.Names) || b.Layout().Replicas() != 3 || b.Config().Cluster["b2"] != c.Configs["b2"].Cluster["b2"] {
		t.Errorf("the layout has the brokers %q at %v and %d copies; want the stored members and 3 copies", names, b.Config().Cluster, b.Layout().Replicas())
	}
	c.Eventually("the stored members to be restored", func() bool { m := b.Metadata().Members(); return m != nil && m.Cluster == before.Cluster })
	for i, m := range b.Metadata().Members().Brokers {
		if m.Number != uint64(i+1) || m.State != memberlist.Active || m.RaftID() != c.Brokers[m.Name].Layout().ID() || len(m.AMQP) == 0 {
			t.Errorf("the member is %+v, want it active, with its number, raft id and AMQP address", m)
		}
	}
	c.Leader(entry.Topology)
}

// The test opens a standalone broker, which means that other brokers can then join it. Until they do,
// it has the only copy of the data, so a damaged log can't be restored from another broker.
func TestOpenedBrokerWithoutPeersToleratesDamagedLog(t *testing.T) {
	t.Parallel()
	c := startFormedCluster(t, 1, bt.Standalone)
	b := c.Brokers["b1"]
	at := bt.FreeAddress(t)
	c.Post("b1", "open", apitypes.Opening{Backbone: at, Secret: "of what was one broker"}, 200)
	b.ReadFailed(fmt.Errorf("one message: %w", log.ErrDamaged))
	if err := b.WhyFailed(); err != nil {
		t.Errorf("the broker failed with %v, want it to keep running", err)
	}
	if replicas := b.Layout().PresentReplicas(); replicas != 1 {
		t.Errorf("ack quorums assume %d copies, want 1", replicas)
	}
}

func TestInterruptedRecoveryMustBeRepeated(t *testing.T) {
	bt.Long(t)
	t.Parallel()
	c := startFormedCluster(t, 3)
	p := bt.Confirming(t, c.Address("b1"))
	p.Declare("q", bt.DurableQueue)
	p.Publish("", "q", "1")
	p.ExpectAcks(1, 1)
	c.Stop("b1", "b2", "b3")
	data := c.Configs["b1"].Data
	found, err := log.Describe(filepath.Join(data, "log"))
	bt.Must(t, err)
	layout, err := datadir.ReadSurvivor(datadir.Directory{Files: files.OS, Path: data}, "b1", found.Incarnation, found.Group)
	bt.Must(t, err)
	members, err := layout.Survivor("")
	if err = errors.Join(err, datadir.KeepSurvivor(datadir.Directory{Files: files.OS, Path: data}, members)); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	if b, err := broker.Start(ctx, c.Configs["b1"]); err == nil || !strings.Contains(err.Error(), "recover was interrupted") {
		if err == nil {
			_ = b.Stop(ctx)
		}
		t.Errorf("Start returned %v, want an error about the interrupted recovery", err)
	}
	bt.Must(t, bt.OpenSurvivor(t, c.Configs["b1"].Data).Begin(""))
	c.Start("b1")
	bt.Confirming(t, c.Address("b1")).ExpectQueue("q", "1")
}
