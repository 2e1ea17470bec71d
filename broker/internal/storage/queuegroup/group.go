package queuegroup

import (
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Group is a queue group on this broker. It is a raftgroup.StateMachine, a gateway.Handler
// and a deadletter.Source.
type Group struct {
	deposed base.Signal // this broker has lost the lead, or the loop has ended
	config  Config
	// Bodies reads the group's entries.
	Bodies  Bodies
	loop    *raftgroup.Loop
	server  *gateway.Server
	clock   clock
	state   *queue.Machine
	effects queue.Effects // effects of the current or last applied entry
	applied appliedIndex
	delays  atomic.Bool // see UsesDelays
	// pendingBytes is the result of PendingBytes.
	pendingBytes atomic.Int64
	// preparing is set while the reads of prepareEntries are pending.
	preparing bool

	// The entries that no message needs any more. They are dropped after the current round of the loop.
	released []uint64
	holds    holds
	tracing  tracing
	// followers holds the captures that still take in new messages.
	followers []*Capture
	// retained is set after a restart, once the group has dropped the entries that it released before
	// that restart.
	retained    bool
	traffic     map[entry.QueueID]*gateway.QueueTraffic
	inherited   map[entry.QueueID]inheritedTotals // nil at a mirror
	bounds      map[entry.QueueID]*boundQueue
	subscribers map[string]*subscriber

	// The remaining fields exist only in the leader's memory. Invariant: dispatcher and sessions are
	// nil while another broker leads.
	dispatcher     *queue.Dispatcher
	sessions       *sessionLog
	consumers      consumers
	closing        []closingChannel
	requeues       requeues
	deletions      deletions
	forecast       *forecast // nil unless a queue was redeclared recently
	ttl            queueTTL
	unconsumed     queueTTL // the timers of stored auto-delete queues without consumers
	changes        changes
	freed          freedMemory
	absence        absence
	due            dueState
	trimmedAt      int64                      // when the last op Trim was proposed, on the group's clock
	turnsHeldUntil int64                      // see holdTurns; on the group's clock
	hasStreams     bool                       // the group has had a stream since this broker began to lead
	departing      map[entry.QueueID]struct{} // queues whose consumers are following them to another group
	onArrival      map[entry.QueueID][]func() // callbacks that wait for messages from a queue's former group
	lateRejections []func()                   // see rejectLate
	// demandCalls holds the calls in which federation links wait for a queue's demand to change.
	demandCalls []demandCall
	// deadLettering tracks the messages that are being dead-lettered.
	deadLettering deadLettering
	// receivers lists the sessions with deliveries to send at the end of the round.
	receivers []*sessionChannels
	// afterDispatch holds the replies that must follow the deliveries of this round.
	afterDispatch []func()
	// ownOps holds the ops that the group itself will propose in the next entry.
	ownOps []byte
	// hadEarly is set if an entry may have been applied before its fsync: see early.go.
	hadEarly bool
	// unannotatedAt is when warnOfUnannotated last logged, on the group's clock.
	unannotatedAt int64
}

// New returns a group whose loop is not running yet.
func New(c Config) *Group {
	g := &Group{
		config: c, Bodies: c.Bodies, loop: c.Loop, server: c.Server, state: c.State,
		traffic: make(map[entry.QueueID]*gateway.QueueTraffic), consumers: newConsumers(), deletions: make(deletions), onArrival: make(map[entry.QueueID][]func()), departing: make(map[entry.QueueID]struct{}),
		bounds: make(map[entry.QueueID]*boundQueue),
	}
	if c.Clock == nil {
		c.Clock = g.loop.Now
	}
	g.clock = newClock(c.Clock, g.loop.Now)
	g.applied.init(c.State.Applied())
	g.loop.SetMachine(g)
	g.loop.AllowEarly(g.allowsEarly)
	if c.Checkpoints != nil {
		c.Checkpoints.SetState(g)
	}
	g.server.Handle(g)
	return g
}

// ID returns the group's number. Safe from any goroutine.
func (g *Group) ID() entry.GroupID { return g.config.ID }

// Loop returns the loop that owns the group. Safe from any goroutine.
func (g *Group) Loop() *raftgroup.Loop { return g.loop }

// Node returns the group's raft member, or nil for an in-memory group. Safe from any goroutine.
func (g *Group) Node() *replicate.Node { return g.config.Node }

// Checkpoints returns the group's checkpointer, or nil for an in-memory group.
func (g *Group) Checkpoints() *raftgroup.Checkpointer { return g.config.Checkpoints }

// State returns the replicated state. Call it on the loop's goroutine.
func (g *Group) State() *queue.Machine { return g.state }

// MayUseFormats reports whether the group may write on its own initiative. A starting broker can lead a group
// before it has raised the cluster to topology.LowestLevel. Safe from any goroutine.
func (g *Group) MayUseFormats() bool {
	return g.config.Metadata.FormatLevel() >= topology.LowestLevel
}
