package broker

import (
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// memoryBroker returns a broker with in-memory groups, for testing connections without a log. Only
// the consensus is stubbed.
func memoryBroker(t testing.TB, groups int) *Broker {
	t.Helper()
	var out io.Writer = io.Discard
	if os.Getenv("MIRRORMQ_TEST_LOG") != "" {
		out = os.Stderr
	}
	b := &Broker{
		config: Config{Groups: groups}.withDefaults(), session: 1, boot: 1,
		counters:      &queuegroup.Counters{},
		failedChannel: make(chan struct{}), failed: make(chan error, 1),
		logger: slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelDebug})),
	}
	b.context, b.cancel = context.WithCancel(context.Background())
	b.openBodies()
	b.layout = cluster.NewLayout(b.config.layout(), nil, 1)
	b.openGateways(b.layout.Members())
	b.makeTopology(b.loopConfig(entry.Volatile, "topology"), topology.New())
	b.metadata.Loop().SetConsensus(raftgroup.NewMemoryLog())
	b.metadata.Join(nil, raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{Logger: b.logger}), nil)
	b.metadata.OnDeleted = func(_, _ []string) {} // The broker has no AMQP server.
	b.metadata.OnMembers = func(*topology.Members) {}
	b.deadLetters.TopologyReady()
	b.background.Go(func() { b.deadLetters.Run(b.context) })
	b.openMemoryGroup(b.layout.VolatileGroup(b.config.Name), b.loopConfig(entry.Volatile, "volatile"))
	for id := range groups {
		b.openMemoryGroup(entry.GroupID(id+1), b.loopConfig(entry.Volatile, "queues"))
	}
	go b.metadata.Loop().Run()
	for _, g := range b.groups.All() {
		go g.Loop().Run()
	}
	for _, w := range b.gateways.All() {
		if err := w.AwaitLeader(b.context); err != nil {
			t.Fatal(err)
		}
	}
	t.Cleanup(func() {
		b.cancel()
		b.background.Wait()
		for _, g := range b.groups.All() {
			g.Loop().Stop()
		}
		b.metadata.Loop().Stop()
		for _, w := range b.gateways.All() {
			w.Stop(raftgroup.ErrStopping)
		}
	})
	return b
}

// testFrontConfig returns the AMQP server configuration that most tests use.
func testFrontConfig(b *Broker) amqpserver.Config {
	c := b.amqpConfig()
	c.Name, c.Version, c.Copies = "test", "0", 1
	c.MaxMessageSize, c.ChannelMax, c.FrameMax, c.Heartbeat = 16<<20, 2047, 131072, time.Minute
	c.Slots = 1     // With one slot, a goroutine that waits without releasing it blocks all others.
	c.Sockets = nil // Only Start knows how many there can be.
	return c
}

// serveFront starts an AMQP server for the broker on a free port, and returns the server and its
// address.
func serveFront(t testing.TB, b *Broker, change ...func(*amqpserver.Config)) (*amqpserver.Server, string) {
	t.Helper()
	config := testFrontConfig(b)
	for _, f := range change {
		f(&config)
	}
	return serveMetadata(t, b.metadata, config)
}

// serveMetadata is like serveFront, but lets the test replace the metadata and the configuration.
func serveMetadata(t testing.TB, m amqpserver.Metadata, config amqpserver.Config) (*amqpserver.Server, string) {
	t.Helper()
	f := amqpserver.New(m, config)
	l := listenLoopback(t)
	served := make(chan error, 1)
	go func() { served <- f.Serve(l) }()
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
		defer cancel()
		f.Stop(ctx, "test is over")
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
	})
	return f, l.Addr().String()
}

func listenLoopback(t testing.TB) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

type groupID = entry.GroupID

// wrapGroups makes connections use wrap's result in place of each group.
func wrapGroups(wrap func(groupID, amqpserver.Group) amqpserver.Group) func(*amqpserver.Config) {
	return func(c *amqpserver.Config) {
		group := c.Group
		c.Group = func(id groupID) amqpserver.Group {
			if g := group(id); g != nil {
				return wrap(id, g)
			}
			return nil
		}
	}
}

// stuckGroup takes submissions and never answers.
type stuckGroup struct{ bytes atomic.Int64 }

// stuckOver is a group whose submissions get stuck.
type stuckOver struct {
	amqpserver.Group
	stuck *stuckGroup
}

func (s stuckOver) Submit(sub *raftgroup.Submission) { s.stuck.bytes.Add(int64(len(sub.Ops))) }

// refusingOver refuses every submission, like a group whose log has failed.
type refusingOver struct{ amqpserver.Group }

func (refusingOver) Submit(sub *raftgroup.Submission) {
	go sub.Complete(raftgroup.Outcome{Err: raftgroup.ErrStopping})
}

// sourceOf returns an HTTP API source for a broker, however that was started.
func sourceOf(b *Broker) *management.Source {
	s := management.New(b.managementConfig())
	s.Open(b.components())
	s.Serve(b.server)
	return s
}
