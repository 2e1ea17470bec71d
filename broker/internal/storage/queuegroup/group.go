package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/bounds"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/capture"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/load"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/measuring"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/streamfiles"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// Group is a queue group on this broker. It owns the loop and the group's parts, and calls them in order: for each
// entry and each round as a raftgroup.StateMachine, and for each request of a gateway.
//
// New sets the parts, and nothing replaces them. Other packages call the exported ones.
type Group struct {
	config  Config
	loop    *raftgroup.Loop
	server  *gateway.Server
	effects queue.Effects // effects of the current or last applied entry
	applied appliedIndex
	// Replica is the state that all parts work on.
	Replica *replica.Replica

	// These parts look after the stored messages.
	recorder   *counting.Recorder
	Deaths     *deaths.Tracker
	rejections *deaths.Rejections
	Bounds     *bounds.Watcher
	Captures   *capture.Set
	tracer     *tracer
	compaction *compaction
	streams    *streams
	Delays     *Delays
	Policies   *Policies
	measurer   *measuring.Measurer
	Load       *load.Meter
	memory     *memoryLimits

	// These parts know the sessions and send them messages.
	consumers  *consumers
	ttl        *queueTimers // the timers for x-expires
	sessions   *sessionLog
	absence    *absence
	early      *earlyEntries
	requeues   *requeues
	deliveries *deliveries

	// These parts delete queues.
	expiry     *queueExpiry
	Deletions  *Deletions
	autoDelete *autoDelete

	// These parts serve the requests of gateways and operators.
	claims         *claims
	attachments    *attachments
	attachRequests *attachRequests
	turns          *turns
	closings       *closings
	resumptions    *resumptions
	forecaster     *forecaster
	sequences      *sequences
	settlements    *settlements
	Counts         *Counts
	questions      *questions
	gets           *gets
	purges         *purges
	demand         *demand
	Operator       *Operator
	Moves          *Moves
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
func (g *Group) State() *queue.Machine { return g.Replica.State }

// Streams returns the files of the group's streams, or nil for an in-memory group. Safe from any goroutine.
func (g *Group) Streams() *streamfiles.Copy { return g.config.Streams }

// PendingBytes returns the memory for messages that wait for a retry, and for the keys of queues that are ordered by
// key. Config.MaxPending limits it. It is 0 at a mirror. Safe from any goroutine.
func (g *Group) PendingBytes() int64 { return g.memory.pendingBytes.Load() }

// CountSalvaged counts the messages that a salvage has removed. REQUIRES: the loop is not running yet.
func (g *Group) CountSalvaged(removed []queue.Removed) {
	g.recorder.Applied(&queue.Effects{Removed: removed})
}
