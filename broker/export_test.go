package broker

import (
	"context"
	"io"
	"log/slog"
	"os"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/operations"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/amqp091server"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/servers"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// This file exports internals to the tests of package broker_test. Those tests can't be in package
// broker: they import brokertest, which imports broker. A test that needs no internals belongs in
// broker/tests.

var NewMessages = (*Broker).newMessages

func (b *Broker) Config() Config                                        { return b.config }
func (b *Broker) Log() *log.Log                                         { return b.log }
func (b *Broker) Metadata() *metadata.Store                             { return b.metadata }
func (b *Broker) Layout() *placement.Layout                             { return b.layout }
func (b *Broker) Cluster() *cluster.Cluster                             { return b.cluster }
func (b *Broker) Groups() *base.Table[entry.GroupID, *queuegroup.Group] { return &b.groups }
func (b *Broker) Gateways() *base.Table[entry.GroupID, *gateway.Client] { return &b.gateways }
func (b *Broker) Servers() *base.Table[entry.GroupID, *gateway.Server]  { return &b.servers }

func (b *Broker) MessagingConfig() messaging.Config { return b.messagingConfig(sockets.Shares{}, 0) }
func (b *Broker) SetReady()                         { b.life.SetReady() }
func (b *Broker) SetStopping()                      { b.life.SetStopping() }
func (b *Broker) Alarmed(reason string)             { b.cluster.Statuses.SetAlarm(apitypes.Alarm(reason)) }
func (b *Broker) AnyAlarm() string                  { return b.room.Alarm() }
func (b *Broker) ReadFailed(err error)              { b.readFailed(err) }
func (b *Broker) FailWith(err error)                { b.life.Fail(err) }
func (b *Broker) WhyFailed() error                  { return b.life.Failure() }
func (b *Broker) CheckpointNow()                    { b.checkpointNow() }

// BeginClosing takes the first step of a stop, and leaves the sockets of unfinished handshakes open.
func (b *Broker) BeginClosing() { b.messaging.CloseAll(stopReason) }

func (b *Broker) Tap() *traces.Tap { return &b.tap }

// ReadBody returns the error of reading a message's content from a group's log.
func (b *Broker) ReadBody(g entry.GroupID, ref entry.Ref) error {
	reader := b.bodies.Reader(b.life.Context(), new(slots.Slot))
	defer reader.Release()
	_, err := reader.Content(g, ref)
	return err
}

// AMQPConfig returns the whole configuration of the server of AMQP 0-9-1.
func (b *Broker) AMQPConfig() amqp091server.Config {
	config := b.amqpConfig()
	config.Settings = b.serverSettings()
	return config
}

// BeforeDroppingReplica makes the broker call the given function before it drops a replica of a group.
// If the function returns an error, the drop fails.
func (b *Broker) BeforeDroppingReplica(check func() error) {
	b.member.Replicas = checkedReplicas{b.member.Replicas, check}
}

type checkedReplicas struct {
	membership.Replicas
	check func() error
}

func (c checkedReplicas) Forget(g entry.GroupID, reached entry.Position) error {
	if err := c.check(); err != nil {
		return err
	}
	return c.Replicas.Forget(g, reached)
}

// Source returns a source for the HTTP API, no matter how the broker was started.
func (b *Broker) Source() *operations.Source {
	s := b.newManagement(b.listeners, sockets.Shares{}, b.log, b.alarms, time.Now())
	s.Open(b.components())
	s.Serve(b.messaging, servers.All{Transport: b.server, AMQP: amqp091server.New(b.server, b.AMQPConfig())}, nil)
	return s
}

// UnopenedSource returns a source for the HTTP API that behaves as if the broker still applied its log.
func (b *Broker) UnopenedSource() *operations.Source {
	s := b.newManagement(b.listeners, sockets.Shares{}, b.log, b.alarms, time.Now())
	s.Life = lifecycle.New(context.Background())
	return s
}

// StartingSource returns a source for the HTTP API that behaves as if the broker did not serve
// clients yet.
func (b *Broker) StartingSource() *operations.Source {
	s := operations.New(operations.Config{Name: b.config.Name, Life: lifecycle.New(context.Background())})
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
	logger := slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: slog.LevelDebug}))
	config := Config{Groups: groups, QueuePlacement: placeEvenly, Data: t.TempDir(), Logger: logger}
	b := newBroker(t.Context(), config.withDefaults(), tuning{})
	b.listeners, b.endpoint, b.pause = new(listeners.Set), b.newEndpoint(nil, nil), pause.New(time.Now)
	b.bodies = bodies.New(bodies.Config{Runtime: b.runtime(), Groups: &b.groups, Gateways: &b.gateways})
	b.layout = placement.NewLayout(b.config.layout(), nil, 1)
	b.alarms = alarms.New(alarms.Config{}) // The monitor has no limits, and never runs.
	var err error
	if b.cluster, err = cluster.New(b.clusterConfig(b.layout, b.endpoint, b.pause, nil)); err == nil {
		err = b.cluster.Start(t.Context())
	}
	if err != nil {
		t.Fatal(err)
	}
	b.openGateways(b.layout.Members())
	b.makeTopology(b.loopConfig(entry.Volatile, "topology"), topology.New(), withoutServer{events{b}})
	b.metadata.Loop().SetConsensus(raftgroup.NewMemoryLog())
	b.metadata.Join(nil, raftgroup.NewCheckpointer(raftgroup.CheckpointConfig{Logger: b.logger}), nil)
	b.deadLetters.TopologyReady()
	b.life.Run(b.deadLetters.Run)
	b.openMemoryGroup(b.layout.VolatileGroup(b.config.Name), b.loopConfig(entry.Volatile, "volatile"))
	for id := range groups {
		b.openMemoryGroup(entry.GroupID(id+1), b.loopConfig(entry.Volatile, "queues"))
	}
	go b.metadata.Loop().Run()
	for _, g := range b.groups.All() {
		go g.Loop().Run()
	}
	for _, w := range b.gateways.All() {
		if err := w.AwaitLeader(b.life.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.metadata.AwaitFormatLevel(t.Context(), topology.FormatLevel); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		b.life.Cancel()
		b.life.Wait()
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

// AnswerDuringStop plays another broker's question that was admitted just before a stop, and reaches its
// handler only when the stop waits for it. The channel gets the answer.
func (b *Broker) AnswerDuringStop(question string) <-chan []byte {
	answer := make(chan []byte, 1)
	b.life.Run(func(ctx context.Context) {
		<-ctx.Done()
		b.life.SetReady()
		answer <- events{b}.Answer([]byte(question))
	})
	return answer
}

// withoutServer drops the events that need the broker's own AMQP server.
type withoutServer struct{ events }

func (withoutServer) OnRights([]string)             {}
func (withoutServer) OnDeleted(_, _ []string)       {}
func (withoutServer) OnPolicies([]*topology.Queue)  {}
func (withoutServer) OnMembers(*memberlist.Members) {}

// Tuning holds the settings that tests can change but users can't.
type Tuning struct {
	Connect cluster.Connector
	WrapLog func(replicate.EarlyLog) replicate.Log
	Scale
}

// Start is like the function Start, but uses these settings.
func (t Tuning) Start(ctx context.Context, c Config) (*Broker, error) {
	c.Machine.Scale = t.Scale
	return startTuned(ctx, c, tuning{connect: t.Connect, wrapLog: t.WrapLog})
}
