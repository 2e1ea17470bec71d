package broker

import (
	"context"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/api/httpserver"
	"github.com/mirrormq/mirrormq/broker/internal/api/metrics"
	"github.com/mirrormq/mirrormq/broker/internal/api/operations"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/definitions"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/eventexchange"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/links"
	"github.com/mirrormq/mirrormq/broker/internal/jobs/migration"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/node/alarms"
	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/health"
	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/node/membership"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/node/recovery"
	"github.com/mirrormq/mirrormq/broker/internal/node/standby"
	"github.com/mirrormq/mirrormq/broker/internal/node/watchdog"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/listeners"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/broker/internal/storage/bodies"
	"github.com/mirrormq/mirrormq/broker/internal/storage/damage"
	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/localaccess"
	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/backlogs"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/traces"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/log"
	"github.com/mirrormq/mirrormq/replicate"
)

// ErrNewcomer is the fatal error of a broker that discovers that it has lost its data, or that a listed
// broker has a cluster already. The caller should restart the broker, which then comes back as a new member.
var ErrNewcomer = cluster.ErrDataLost

// ErrRemoved is the fatal error of a broker that was removed from its cluster. The broker can't
// restart with its data.
var ErrRemoved = placement.ErrRemoved

// ErrLost is the fatal error of a broker whose cluster was recovered without it, from the data of
// another broker. See Survivor.
var ErrLost = placement.ErrLost

// ErrAbandoned is the fatal error of a broker without which one of its groups was recovered. It wraps ErrLost. The
// cluster takes the broker back with an empty data directory.
var ErrAbandoned = placement.ErrAbandoned

// ErrLostEntries is the fatal error of a broker whose log lacks entries that it has acknowledged, for
// example because its data directory is an old copy. The broker must be replaced.
var ErrLostEntries = replicate.ErrLostEntries

// ErrDiverged is the fatal error of a broker that has committed entries which its cluster has lost.
// Its data directory may hold the only copy of confirmed messages.
var ErrDiverged = replicate.ErrDiverged

// ErrDefinitions is returned when a definitions file can't be applied.
var ErrDefinitions = definitions.ErrFile

// Broker is one running MirrorMQ broker.
type Broker struct {
	config    Config
	tuning    tuning
	raft      replicate.Config // the settings that all durable groups share
	logger    *slog.Logger
	life      *lifecycle.State
	session   entry.SessionID // identifies this process to the groups' leaders
	pause     *pause.Detector
	clock     *clustertime.Clock
	counters  *counting.Counters
	registry  *metrics.Registry // nil until Broker.start
	earlyTick wakeup            // wakes the gatewayTicker
	tap       traces.Tap
	backlogs  backlogs.Guard
	suspects  damage.Suspects

	majorityInDoubt wakeup // wakes the partitionWatch

	gate    *startGate
	founder *founder
	usage   *queueUsage

	gateways base.Table[entry.GroupID, *gateway.Client]   // one for every group, local or remote
	servers  base.Table[entry.GroupID, *gateway.Server]   // one for each local group
	groups   base.Table[entry.GroupID, *queuegroup.Group] // the local queue groups

	// The broker's components, in the order in which Broker.start creates them.
	certificates  certificateSources
	listeners     *listeners.Set
	log           *log.Log
	watchdog      *watchdog.Watchdog
	alarms        *alarms.Monitor
	streamFiles   *streamfiles.OpenFiles
	operations    *operations.Source
	http          *httpserver.Server
	access        *localaccess.Access
	migrations    *migration.Service
	endpoint      *membership.Endpoint
	layout        *placement.Layout
	site          *standby.Site
	cluster       *cluster.Cluster
	bodies        *bodies.Source
	mender        *damage.Mender
	metadata      *metadata.Store
	backends      *login.Backends
	logins        *login.Checker
	emitters      *emitters
	eventExchange *eventexchange.Switch
	clusterAlarms *clusterAlarms
	syncs         health.Syncs         // measures the log's syncs
	memoryLog     *raftgroup.MemoryLog // holds the messages of this broker's in-memory queues
	room          *room.Gate
	deadLetters   *deadletter.Worker
	moves         gateway.Moves
	member        *membership.Member
	recovery      *recovery.Service
	links         *links.Engine
	messaging     *messaging.Service
	server        *transport.Server

	running        bool // the groups' loops have been started
	beganAsStandby bool
	stopOnce       sync.Once
	stopError      error
}

// tuning holds the parts that this package's tests replace. Zero values select the real ones.
type tuning struct {
	connect   cluster.Connector
	wrapLog   func(replicate.EarlyLog) replicate.Log // changes the groups' view of the log
	afterFunc func(time.Duration, func())            // the gateways' timers
}

// newBroker returns a broker whose components are not created yet.
func newBroker(ctx context.Context, c Config, t tuning) *Broker {
	clock := clustertime.New(clustertime.Config{Self: c.Name, Wall: c.Clock, Logger: c.Logger})
	b := &Broker{
		config: c, tuning: t, logger: c.Logger, life: lifecycle.New(ctx), session: entry.SessionID(base.RandomID()),
		raft: c.sharedRaft(), counters: new(counting.Counters), earlyTick: newWakeup(),
		tap: traces.Tap{Broker: c.Name, Now: clock.Date}, clock: clock, majorityInDoubt: newWakeup(),
	}
	// The log and the topology don't exist yet, so these two functions look them up at each call.
	incarnation := func() uint64 { return b.log.Incarnation() }
	view := func(f func(*topology.State)) { b.metadata.View(f) }

	b.gate = &startGate{life: b.life, logger: b.logger, closePorts: b.closePorts}
	b.founder = &founder{config: &b.config, life: b.life, logger: b.logger, gate: b.gate, incarnation: incarnation}
	b.usage = &queueUsage{groups: &b.groups, gateways: &b.gateways, view: view}
	return b
}

// Failed returns a channel that receives the broker's fatal error. The caller must then call Stop.
func (b *Broker) Failed() <-chan error { return b.life.Failed() }

// AMQPAddr is the address of the AMQP listener, nil for none.
func (b *Broker) AMQPAddr() net.Addr { return b.listeners.Addr(listeners.AMQP) }

// AMQPSAddr is the address of the AMQP listener with TLS, nil for none.
func (b *Broker) AMQPSAddr() net.Addr { return b.listeners.Addr(listeners.AMQPS) }

// HTTPAddr is the address of the HTTP listener, nil for none.
func (b *Broker) HTTPAddr() net.Addr { return b.listeners.Addr(listeners.HTTP) }

// HTTPSAddr is the address of the HTTP listener with TLS, nil for none.
func (b *Broker) HTTPSAddr() net.Addr { return b.listeners.Addr(listeners.HTTPS) }

// Addr is the address of the listener whose flag has the given name, such as "stomp"; nil for none.
func (b *Broker) Addr(listener string) net.Addr { return b.listeners.Addr(listeners.Kind(listener)) }

// Condition returns a one-line status. It says whether the broker serves clients and publishers,
// and gives the reason if the broker does not.
func (b *Broker) Condition() string {
	if err := b.life.Readiness(); err != nil {
		return "clients have to wait: " + err.Error()
	}
	if state := b.operations.Clients(); state != apitypes.ClientsServed {
		return "the AMQP ports are closed: an operator has " + string(state) + " the clients"
	}
	if alarm := b.alarms.Alarm(); alarm != apitypes.NoAlarm {
		return "publishers are blocked: " + string(alarm)
	}
	return "clients are served"
}

// CheckProgress returns an error if part of the broker is stuck. It checks that every group's loop
// answers before ctx ends, and that the log writes its pending entries. A hung disk is not
// reported, because restarting the broker would not help.
//
// It is meant for a watchdog that calls it every few seconds. It is not safe for concurrent use.
func (b *Broker) CheckProgress(ctx context.Context) error {
	if b.life.Cluster() == nil { // No loop runs yet.
		return b.watchdog.Check(ctx)
	}
	var loops []*raftgroup.Loop
	for l := range b.loops {
		loops = append(loops, l)
	}
	return b.watchdog.Check(ctx, loops...)
}

// loops yields the loop and the checkpointer of each open group. The topology comes last. An
// in-memory group has no checkpointer.
func (b *Broker) loops(yield func(*raftgroup.Loop, *raftgroup.Checkpointer) bool) {
	for _, g := range b.groups.All() {
		if !yield(g.Loop(), g.Checkpoints()) {
			return
		}
	}
	if b.metadata != nil {
		yield(b.metadata.Loop(), b.metadata.Checkpoints())
	}
}

// runtime returns the services that all parts of the broker share.
func (b *Broker) runtime() base.Runtime {
	return base.Runtime{Context: b.life.Context(), Spawn: b.life.Spawn, ReadFailed: b.readFailed, Logger: b.logger}
}
