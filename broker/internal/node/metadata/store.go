package metadata

import (
	"context"
	"log/slog"

	"github.com/mirrormq/mirrormq/broker/internal/node/cluster"
	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/registry"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Config holds a Store's settings and its dependencies on the rest of the broker.
type Config struct {
	// Room says whether a broker is too low on memory or disk space to take a relocated queue. It may be nil.
	Room *room.Gate
	// Spares is grouping.RelocatorConfig.Spares.
	Spares func(context.Context) map[string]figures.Spare
	// LoopConfig is for the loop of the topology's group.
	LoopConfig raftgroup.Config
	Layout     *placement.Layout
	// Boot identifies this process. An in-memory queue does not outlive the process that created it.
	Boot uint64
	// AckQuorum is the ack quorum of queues that don't set their own.
	AckQuorum string
	// PlacesEvenly gives the groups about equally many new queues, instead of keeping those of a vhost together.
	PlacesEvenly bool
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
	Moves    *gateway.Moves // shared by the gateways
	Cluster  *cluster.Cluster
	Counters *counting.Counters
	Observer Observer
	// OnUnrecorded counts the journal entries that Journal.Record has dropped instead of submitting them.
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
	// OnRights is called on the topology's loop with the users whose rights have changed. An empty list means that
	// any user's rights may have changed.
	OnRights(users []string)
	// OnQueuesDeleted is called on the topology's loop.
	OnQueuesDeleted([]*topology.Queue)
	// OnPolicies is called on the topology's loop with the queues whose policies have changed.
	OnPolicies([]*topology.Queue)
	// OnTracing is called with the vhosts whose firehose (RabbitMQ's tracing of messages) is on, whenever that list
	// may have changed. It must not read the topology.
	OnTracing(vhosts []string)
	// OnRelocated is called when a queue is held. It returns once this
	// broker's clients have submitted all publishes that they have routed, or when ctx ends. The argument
	// "relocations" is the new value of Store.Relocations, a counter that rises with each step of a move.
	OnRelocated(ctx context.Context, relocations uint64)
	// OnRevived is called when a broker that counted as lost registers a new in-memory queue, and so proves to be
	// alive. OnRevived must not read the topology.
	OnRevived(broker string, group entry.GroupID)
	// OnMembers is called on the topology's loop when the members change, before queues in new groups
	// become visible. It must not read the topology.
	OnMembers(*memberlist.Members)
}

// Store owns this broker's replica of the topology. Its methods read the replica, change the topology, and wait
// for changes. Its exported fields hold the jobs that build on the replica.
type Store struct {
	Config
	registry.Jobs
	Relocator *grouping.Relocator
	Assigner  *grouping.Assigner
	Storer    *grouping.Storer
	Flushes   *Flushes
	Histories *Histories
	Limits    *Limits
	Journal   *Journal

	// changing limits the changes in flight. Each entry wakes all of them, so thousands would delay the heartbeats.
	changing slots.Door

	replica    replica
	refreshes  *refreshes
	admissions *admissions
	prover     *freshness.Prover
}

// Join attaches the replica's raft node, checkpointer and log.
func (m *Store) Join(node *replicate.Node, checkpoints *raftgroup.Checkpointer, entries Entries) {
	r := &m.replica
	r.node, r.checkpoints, r.entries = node, checkpoints, entries
	checkpoints.SetState(r)
}

// Loop returns the loop that owns the replica. The method Server returns the server that handles all
// brokers' gateways while this broker leads.
func (m *Store) Loop() *raftgroup.Loop                { return m.replica.loop }
func (m *Store) Server() *gateway.Server              { return m.replica.server }
func (m *Store) Node() *replicate.Node                { return m.replica.node }
func (m *Store) Checkpoints() *raftgroup.Checkpointer { return m.replica.checkpoints }

// View runs f on the local topology under a read lock. f must not block. It may retain only the
// records of queues and exchanges, which are immutable.
func (m *Store) View(f func(*topology.State)) { m.replica.mu.view(f) }

// Version returns a number that changes with every change of the topology.
func (m *Store) Version() uint64 { return m.replica.version.Load() }

// Queue returns the record of the queue with the given name, or nil.
func (m *Store) Queue(vhost, name string) (q *topology.Queue) {
	m.View(func(s *topology.State) { q = s.RegisteredQueue(vhost, name) })
	return q
}

// QueueByID returns the record of the queue with the given id, or nil.
func (m *Store) QueueByID(id entry.QueueID) (q *topology.Queue) {
	m.View(func(s *topology.State) { q = s.QueueByID(id) })
	return q
}

// Holds reports whether a fence holds in the local topology. A fence is a condition that precedes a submission's
// ops. The topology skips those ops if the condition no longer holds.
func (m *Store) Holds(f topology.Fence) (holds bool) {
	m.View(func(s *topology.State) { holds = s.Holds(f) })
	return holds
}

// Settings returns the settings that a queue should have in its group.
func (m *Store) Settings(q *topology.Queue) queue.Settings {
	return m.Defaults.Settings(q)
}

// MemoryGroup is the group of this broker's in-memory queues.
func (m *Store) MemoryGroup() entry.GroupID { return m.Layout.VolatileGroup(m.Layout.Self()) }

// Leads reports whether this broker leads q's group or holds q in memory. If so, this broker counts q
// in its metrics.
func (m *Store) Leads(q *topology.Queue) bool {
	// Only a queue in memory names a broker.
	if q.Broker != "" {
		return q.Broker == m.Layout.Self()
	}
	w := m.Gateways.Get(q.Group)
	return w != nil && w.IsLocal()
}
