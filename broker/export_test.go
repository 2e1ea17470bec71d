package broker

import (
	"context"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/amqpserver"
	"github.com/mirrormq/mirrormq/broker/internal/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/management"
	"github.com/mirrormq/mirrormq/broker/internal/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/log"
)

// This file is the only way in for the tests of package broker_test. They can't be in package broker,
// because brokertest imports it. A test that needs nothing from here belongs in broker/tests.

func init() { keepMoved = 50 * time.Millisecond }

func (b *Broker) Config() Config                                        { return b.config }
func (b *Broker) Log() *log.Log                                         { return b.log }
func (b *Broker) Metadata() *metadata.Store                             { return b.metadata }
func (b *Broker) Layout() *cluster.Layout                               { return b.layout }
func (b *Broker) Cluster() *cluster.Cluster                             { return b.cluster }
func (b *Broker) Groups() *base.Table[entry.GroupID, *queuegroup.Group] { return &b.groups }
func (b *Broker) Gateways() *base.Table[entry.GroupID, *gateway.Client] { return &b.gateways }
func (b *Broker) Servers() *base.Table[entry.GroupID, *gateway.Server]  { return &b.servers }

func (b *Broker) AMQPConfig() amqpserver.Config { return b.amqpConfig() }
func (b *Broker) SetReady()                     { b.ready.Store(true) }
func (b *Broker) Alarmed(reason string)         { b.alarmed(reason) }
func (b *Broker) AnyAlarm() string              { return b.anyAlarm() }
func (b *Broker) ReadFailed(err error)          { b.readFailed(err) }
func (b *Broker) WhyFailed() error              { return b.whyFailed() }
func (b *Broker) CheckpointNow()                { b.checkpointNow() }

func (s *Survivor) Layout() *cluster.Layout { return s.layout }

// BeforeDroppingCopy calls check before the broker drops a copy of a group. An error fails the drop.
func (b *Broker) BeforeDroppingCopy(check func() error) {
	forget := b.copies.forget
	b.copies.forget = func(g entry.GroupID, reached entry.Position) error {
		if err := check(); err != nil {
			return err
		}
		return forget(g, reached)
	}
}

// Source returns a source for the HTTP API, however the broker was started.
func (b *Broker) Source() *management.Source {
	s := management.New(b.managementConfig())
	s.Open(b.components())
	s.Serve(b.server)
	return s
}

// StartingSource returns the source as it is before the broker serves clients.
func (b *Broker) StartingSource() *management.Source {
	config := b.managementConfig()
	config.IsReady = func() bool { return false }
	s := management.New(config)
	s.Open(b.components())
	return s
}

// StartInMemory returns a broker with in-memory groups, for testing connections without a log. Only
// the consensus is stubbed.
func StartInMemory(t testing.TB, groups int) *Broker {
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
