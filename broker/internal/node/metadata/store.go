package metadata

import (
	"context"
	"log/slog"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Config holds a Store's settings and its dependencies on the rest of the broker.
type Config struct {
	// Room says whether a queue may begin to move. It may be nil.
	Room *room.Gate
	// LoopConfig is for the loop of the topology's group.
	LoopConfig raftgroup.Config
	Layout     *placement.Layout
	// Boot identifies this process. An in-memory queue does not outlive the process that created it.
	Boot uint64
	// AckQuorum is the ack quorum of queues that don't set their own.
	AckQuorum string
	// Defaults applies to the queues of the groups that this broker leads.
	Defaults queueargs.Defaults
	// MaxTopology is the topology's size limit in bytes, as measured by topology.State.Size; 0 means
	// no limit.
	MaxTopology int64
	// MaxRetained bounds the memory of all retained messages, in bytes; 0 selects the default of MQTTLimits.
	MaxRetained int64
	// Gateways holds the gateway to every group. Groups holds this broker's replicas of groups.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Cluster  *cluster.Cluster
	Counters *queuegroup.Counters
	Observer Observer
	// OnUnrecorded counts the entries that Journal has dropped.
	OnUnrecorded func(n uint64)

	// Context ends when the broker stops. Spawn runs a function in a goroutine, or returns false if
	// the broker is stopping.
	Context context.Context
	Spawn   func(func()) bool
	Logger  *slog.Logger
}

// Observer receives the changes of the topology that concern the rest of the broker.
type Observer interface {
	// OnDeleted is called on the topology's loop with deleted users and vhosts. Two empty lists mean
	// that any user or vhost may have been deleted.
	OnDeleted(users, vhosts []string)
	// OnQueuesDeleted is called on the topology's loop.
	OnQueuesDeleted([]*topology.Queue)
	// OnPolicies is called on the topology's loop with the queues whose policies have changed.
	OnPolicies([]*topology.Queue)
	// OnTracing is called with the vhosts whose firehose is on, whenever they may have changed.
	// It must not read the topology.
	OnTracing(vhosts []string)
	// OnRelocated is called with queues that have changed groups. It returns once this broker's
	// clients have submitted all publishes that they routed to the old groups of these queues, or when ctx ends.
	// The argument "relocations" is the value of Store.Relocations after the change.
	OnRelocated(ctx context.Context, relocations uint64, queues []topology.RelocatedQueue)
	// OnRevived is called when a broker that this one has given up has a new in-memory queue. It must not read the topology.
	OnRevived(broker string, group entry.GroupID)
	// OnMembers is called on the topology's loop when the members change, before queues in new groups
	// become visible. It must not read the topology.
	OnMembers(*topology.Members)
}

// Store is this broker's replica of the topology and the operations on it.
type Store struct {
	Config
	replica     replica
	assignments assignments
	alarm       memoryAlarm
	// abandoned counts the deletions of auto-delete queues that are still in progress, although no
	// client waits for them any more.
	abandoned atomic.Int64
	recording atomic.Int64 // see maxRecording
	removals  removals
	refreshes refreshes
	admission admission
	prover    *freshness.Prover
	// relocating is a semaphore that allows one call of RelocateQueues at a time.
	relocating    chan struct{}
	mqttWatcher   atomic.Pointer[MQTTWatcher]
	tracesWatcher atomic.Pointer[func()]
}

// New returns a store with the given initial state. The caller must run the store's loop.
func New(config Config, state *topology.State) *Store {
	m := &Store{Config: config, relocating: make(chan struct{}, 1)}
	m.prover = m.newProver()
	m.open(state)
	return m
}
