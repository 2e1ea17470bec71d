package registry

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/node/metadata/grouping"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Topology is this broker's replica of the topology. metadata.Store documents the methods.
type Topology interface {
	View(func(*topology.State))
	Version() uint64
	FormatLevel() uint64
	Queue(vhost, name string) *topology.Queue
	QueueByID(entry.QueueID) *topology.Queue
	Holds(topology.Fence) bool

	Change(ctx context.Context, ops []byte) ([]topology.OpResult, error)
	Record(ctx context.Context, ops []byte) error
	CatchUp(context.Context) error
	Refresh(context.Context) error
}

// Journal records the requests that leave no trace in the topology. metadata.Journal documents the methods.
type Journal interface {
	RecordPurge(ctx context.Context, q *topology.Queue, messages uint64)
	RecordUnfinishedDeletion(context.Context, *topology.Queue)
}

// Observer tells the rest of the broker of changes to queues. metadata.Observer documents the methods.
type Observer interface {
	OnPolicies([]*topology.Queue)
	OnRevived(broker string, group entry.GroupID)
}

// Config holds the dependencies of all jobs. New gives each job only those that it needs.
type Config struct {
	base.Runtime
	Topology Topology
	Journal  Journal
	Observer Observer
	Layout   *placement.Layout
	Assigner *grouping.Assigner
	Storer   *grouping.Storer
	// Gateways holds the gateway to every group. Groups holds this broker's replicas of groups.
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Counters *counting.Counters
	// Boot identifies this process. An in-memory queue does not outlive the process that created it.
	Boot uint64
	// Defaults applies to the queues of the groups that this broker leads.
	Defaults queueargs.Defaults
	// MQTTLimits bounds the queues of MQTT's sessions.
	MQTTLimits mqttstate.Limits
	// AwaitRoom waits until the topology may grow, or returns an error.
	AwaitRoom func(context.Context, topology.Growth) error
	// Room says whether a broker is too low on memory or disk space to take messages. It may be nil.
	Room *room.Gate
	// Leads reports whether this broker leads a queue's group, or holds the queue in memory. Only that broker counts
	// the queue in its metrics.
	Leads func(*topology.Queue) bool
}

// Jobs holds one broker's jobs on queues. Each is safe for concurrent use.
type Jobs struct {
	Contents     *Contents     // counts and purges messages
	Policies     *Policies     // passes changed policies to the groups
	Declarer     *Declarer     // declares and imports queues
	Removals     *Removals     // unregisters deleted queues, with retries
	Deleter      *Deleter      // deletes queues and vhosts on request
	Expiries     *Expiries     // ends unused queues and auto-delete queues
	Reconciler   *Reconciler   // repairs unfinished declares and deletions
	MemoryQueues *MemoryQueues // unregisters the queues that were lost with a process
	Discarder    *Discarder    // drops unregistered queues from the groups
}

// New connects the jobs. Each job calls only the jobs that are created before it. New starts no goroutine.
func New(c Config) Jobs {
	var j Jobs
	j.Contents = &Contents{topology: c.Topology, gateways: c.Gateways, journal: c.Journal}
	j.Policies = &Policies{groups: c.Groups, storer: c.Storer, defaults: c.Defaults, observer: c.Observer, logger: c.Logger}
	j.Declarer = &Declarer{
		topology: c.Topology, gateways: c.Gateways, layout: c.Layout, boot: c.Boot, assigner: c.Assigner, policies: j.Policies,
		defaults: c.Defaults, mqttLimits: c.MQTTLimits, awaitRoom: c.AwaitRoom, counters: c.Counters,
	}
	j.Removals = &Removals{Runtime: c.Runtime, topology: c.Topology, contents: j.Contents}
	j.Deleter = &Deleter{topology: c.Topology, gateways: c.Gateways, journal: c.Journal, contents: j.Contents, removals: j.Removals}
	j.Expiries = &Expiries{Runtime: c.Runtime, topology: c.Topology, gateways: c.Gateways, deleter: j.Deleter, removals: j.Removals}
	j.Reconciler = &Reconciler{
		Runtime: c.Runtime, topology: c.Topology, gateways: c.Gateways, groups: c.Groups, defaults: c.Defaults, expiries: j.Expiries,
		layout: c.Layout, remnants: &remnants{logger: c.Logger, topology: c.Topology, gateways: c.Gateways, room: c.Room},
	}
	j.MemoryQueues = &MemoryQueues{topology: c.Topology, gateways: c.Gateways, layout: c.Layout, observer: c.Observer}
	j.Discarder = &Discarder{groups: c.Groups, layout: c.Layout, counters: c.Counters, leads: c.Leads}
	return j
}

// current returns the current record of q, which may have changed groups. It returns q if the queue is gone.
func current(t Topology, q *topology.Queue) *topology.Queue { return cmp.Or(t.QueueByID(q.ID), q) }

// because returns a context for changes that the broker makes by itself. The journal shows the reason as their author.
func because(ctx context.Context, reason string) context.Context {
	return journal.WithRequester(ctx, journal.Author{Via: reason})
}
