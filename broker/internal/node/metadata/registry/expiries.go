package registry

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/journal"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Expiries owns the end of queues that nobody uses any more: queues with x-expires, and auto-delete queues.
//
// A queue on disk ends in two steps: its group deletes it, and then a broker unregisters it. The group's leader calls
// Expiries for the second step, also as a safeguard if another broker should do that step:
//
//	event at the leader                             method            it unregisters the queue
//	the group has deleted a queue for x-expires     Expired           at once
//	the group has deleted an auto-delete queue      AutoDeleted       at once: see auto_delete.go
//	the group has deleted a queue for a client      Deleted           after removalTimeout, if still needed
//	this broker begins to lead (TakeLead)           finishExpiries    if the previous leader has not done so
//
// Without a fence from before the deletion, Removals first asks the group whether it still lacks the queue.
type Expiries struct {
	base.Runtime
	topology Topology
	gateways *base.Table[entry.GroupID, *gateway.Client]
	deleter  *Deleter
	removals *Removals
	// abandoned counts the deletions of auto-delete queues that are still in progress, although no
	// client waits for them any more.
	abandoned atomic.Int64
}

// Expired unregisters a queue that its group has deleted as unused (x-expires).
func (e *Expiries) Expired(id entry.QueueID) {
	e.Spawn(func() {
		q := e.topology.QueueByID(id)
		if q == nil { // The queue's declare may still be registering it, so look again after removalTimeout.
			e.Deleted(id)
			return
		}
		e.Logger.Info("an unused queue was deleted", "queue", q.Name, "vhost", q.Vhost)
		ctx, cancel := context.WithTimeout(because(e.Context, journal.ViaExpiry), removalTimeout)
		defer cancel()
		// unregisterMissing first checks that the group still lacks the queue: this broker may have been paused
		// while the next leader recreated the queue.
		if err := e.removals.unregisterMissing(ctx, q); err != nil && e.Context.Err() == nil {
			e.removals.unregisterLater(q)
			e.Logger.Warn("a deleted queue is still registered", "queue", q.Name, "vhost", q.Vhost, "err", err)
		}
	})
}

// Deleted is called when a group led by this broker has deleted a queue for a client. Normally the client's broker
// unregisters the queue. Deleted does so too after removalTimeout, in case the client's broker was partitioned. If
// the queue stayed registered, publishes to it would be dropped until the next run of Reconcile.
func (e *Expiries) Deleted(id entry.QueueID) {
	time.AfterFunc(removalTimeout, func() {
		q := e.topology.QueueByID(id)
		if q != nil {
			e.removals.unregisterLater(q)
		}
	})
}

// finishExpiries unregisters queues that the group's previous leader deleted as unused but did not
// unregister. Queues are created before they are registered, so a registered queue that is missing
// from its group must have been deleted.
//
// The local topology may be stale, however, and the queue may only have been relocated. So this method finds the
// candidates, and finishExpiry checks each one against the current topology.
func (e *Expiries) finishExpiries(g *queuegroup.Group) {
	candidates := e.selfDeletingQueues(g.ID())
	if len(candidates) == 0 {
		return
	}
	isInGroup := func(id entry.QueueID) bool {
		_, has := g.State().Queue(id)
		return has
	}
	// After an error the list is empty, and the next leader does the work.
	missing, _ := raftgroup.AskReadOnly(e.Context, g.Loop(), func() []entry.QueueID { return slices.DeleteFunc(candidates, isInGroup) })
	slices.Sort(missing)
	for _, id := range missing {
		e.Spawn(func() { e.finishExpiry(g.ID(), id) })
	}
}

// selfDeletingQueues returns the registered queues that a group deletes by itself: those with x-expires, and stored
// auto-delete queues.
func (e *Expiries) selfDeletingQueues(g entry.GroupID) (ids []entry.QueueID) {
	e.topology.View(func(s *topology.State) {
		for _, q := range s.Registry().Unsorted() {
			if q.Group == g && deletesItself(q) {
				ids = append(ids, q.ID)
			}
		}
	})
	return ids
}

func deletesItself(q *topology.Queue) bool {
	return q.Argument("x-expires") != nil || (q.AutoDelete && !q.InMemory())
}

// finishExpiry catches up with the topology and calls Expired, unless the queue has changed groups.
func (e *Expiries) finishExpiry(g entry.GroupID, id entry.QueueID) {
	ctx, cancel := context.WithTimeout(e.Context, gateway.CallTimeout)
	defer cancel()
	if e.topology.CatchUp(ctx) != nil {
		return // The queue stays registered, so the Reconciler will recreate it in its group.
	}
	q := e.topology.QueueByID(id)
	if q != nil && q.Group == g {
		e.Expired(id)
	}
}
