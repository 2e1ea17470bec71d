package queuegroup

import (
	"container/heap"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// queueTTL finds queues that must be deleted because they were unused for too long (x-expires,
// RabbitMQ's queue TTL). Consumers, basic.get, declares and delayed messages count as use. The timers
// live in the leader's memory, and restart when the leader changes. The zero value has no queues.
type queueTTL struct {
	now    func() time.Time
	queues map[entry.QueueID]*expiringQueue
	checks checkHeap
}

type expiringQueue struct {
	id        entry.QueueID
	unusedFor time.Duration // how long the queue may stay unused (x-expires)
	// lastUsed is when the queue was last used, or was last seen to have consumers.
	lastUsed time.Time
	check    time.Time // time of the next check. Invariant: at most lastUsed + unusedFor
	index    int       // index in the heap
	// deleting is true while the deletion is pending. The queue can't be used any more, but clients
	// learn that only after the deletion is committed.
	deleting bool
	// ended answers the last consumer of an auto-delete queue. It is nil unless that consumer has left: see endNow.
	ended func()
}

// watch starts a queue's timer.
func (t *queueTTL) watch(id entry.QueueID, unusedFor time.Duration) {
	now := t.now()
	q := &expiringQueue{id: id, unusedFor: unusedFor, lastUsed: now, check: now.Add(unusedFor)}
	t.queues[id] = q
	heap.Push(&t.checks, q)
}

func (t *queueTTL) forget(id entry.QueueID) {
	if q := t.queues[id]; q != nil {
		delete(t.queues, id)
		if !q.deleting {
			heap.Remove(&t.checks, q.index)
		}
	}
}

// used records that a client used a queue. It ignores queues without a TTL.
func (t *queueTTL) used(id entry.QueueID) {
	if q := t.queues[id]; q != nil {
		q.lastUsed = t.now()
	}
}

// isDeleting reports whether the deletion of an unused queue is pending.
func (t *queueTTL) isDeleting(id entry.QueueID) bool {
	q := t.queues[id]
	return q != nil && q.deleting
}

// next returns a queue whose check is due, or nil.
func (t *queueTTL) next(now time.Time) *expiringQueue {
	if len(t.checks) == 0 || t.checks[0].check.After(now) {
		return nil
	}
	return t.checks[0]
}

func (t *queueTTL) checkAt(q *expiringQueue, at time.Time) {
	q.check = at
	heap.Fix(&t.checks, q.index)
}

func (t *queueTTL) setDeleting(q *expiringQueue) {
	q.deleting = true
	heap.Remove(&t.checks, q.index)
}

// startTTL starts the timers of all queues. It takes O(queues) time.
func (g *Group) startTTL() {
	g.ttl = queueTTL{now: func() time.Time { return g.loop.Now() }, queues: make(map[entry.QueueID]*expiringQueue)}
	g.unconsumed = queueTTL{now: g.ttl.now, queues: make(map[entry.QueueID]*expiringQueue)}
	for _, q := range g.state.QueuesWith(func(s *queue.Settings) bool { return s.UnusedFor != 0 || s.HadConsumer }) {
		g.watchQueue(q)
	}
}

func (g *Group) watchQueue(q entry.QueueID) {
	info, _ := g.state.Queue(q)
	if info.Settings.UnusedFor != 0 {
		g.ttl.watch(q, info.Settings.UnusedFor)
	}
	g.awaitConsumer(&info)
}

// updateTTL updates the timers of the queues that an entry deleted, created or configured.
func (g *Group) updateTTL(fx *queue.Effects) {
	for _, q := range fx.Deleted {
		g.ttl.forget(q)
		g.unconsumed.forget(q)
	}
	for _, q := range fx.Created {
		g.watchQueue(q)
	}
	for _, q := range fx.DueChanged { // Consumers get the full time to come for a message that is due.
		g.ttl.used(q)
	}
	for _, q := range fx.Configured {
		if !g.ttl.isDeleting(q) {
			g.ttl.forget(q)
			g.watchQueue(q)
		}
	}
}

// deleteUnused proposes to delete expired queues. As in RabbitMQ, the queues' messages are deleted too.
//
// The deletion goes through the group's log first, and then to the topology (Metadata.Expired). So the
// deletion takes effect only if the group commits it. If a client tries to use the queue meanwhile,
// the client learns the true outcome of the deletion, even if the leader changes.
func (g *Group) deleteUnused() {
	now := g.loop.Now()
	if g.ttl.next(now) == nil {
		return
	}
	assumed := g.assumedUse(now)
	for q := g.ttl.next(now); q != nil; q = g.ttl.next(now) {
		if assumed.After(q.lastUsed) {
			q.lastUsed = assumed
		}
		expires := q.lastUsed.Add(q.unusedFor)
		switch {
		case g.dispatcher.Consumers(q.id) > 0, g.hasDelayed(q.id):
			q.lastUsed = now
			g.ttl.checkAt(q, now.Add(q.unusedFor))
		case g.isMoving(q.id): // The other group may have consumers, so the time begins anew after the move.
			q.lastUsed = now
			g.ttl.checkAt(q, now.Add(raftgroup.TickInterval))
		case g.isDeadLettering(q.id): // Dead-lettering must finish first.
			g.ttl.checkAt(q, now.Add(raftgroup.TickInterval))
		case expires.After(now):
			g.ttl.checkAt(q, expires)
		case g.isKeptBySession(q.id, now.Sub(q.lastUsed)):
			g.ttl.checkAt(q, now.Add(q.unusedFor))
		default:
			g.ttl.setDeleting(q)
			g.loop.SubmitInternal(&raftgroup.Submission{
				Ops: queue.AppendDelete(raftgroup.TakeOps(), q.id, false),
				Done: func(o raftgroup.Outcome) {
					if isCommitted(o) {
						g.config.Metadata.Expired(q.id)
					}
				},
			})
		}
	}
}

// isMoving reports whether another group may have the queue too. Unlike isAtRest, it also has an answer for a
// queue that is not registered yet.
func (g *Group) isMoving(id entry.QueueID) bool {
	info, _ := g.state.Queue(id)
	record := g.record(id)
	return info.Sealed || info.Arriving || (record != nil && record.Home() != topology.Home{Group: g.config.ID})
}

// isKeptBySession reports whether an MQTT session still needs a queue that has been unused for the given time.
// A queue's arguments never change, but each CONNECT may get another expiry. So the queue's own x-expires
// waits for the end of its sessions. A policy does not wait, because an operator has asked for it.
func (g *Group) isKeptBySession(id entry.QueueID, unused time.Duration) (kept bool) {
	g.config.Metadata.View(func(s *topology.State) {
		q := s.QueueByID(id)
		kept = q != nil && s.HasSession(q) && !queueargs.ExpiresByPolicy(q, unused)
	})
	return kept
}

func (g *Group) hasDelayed(q entry.QueueID) bool {
	info, _ := g.state.Queue(q)
	return info.Delayed > 0 || info.AwaitsDelayed
}

// isCommitted reports whether a submission was committed. A publish timeout means that the
// submission was committed, but is on fewer replicas than its ack quorum requires.
func isCommitted(o raftgroup.Outcome) bool {
	return o.Err == nil || o.Err == raftgroup.ErrPublishTimeout
}

// checkHeap orders queues by the time of their next check. It omits queues that are being deleted.
type checkHeap []*expiringQueue

func (h checkHeap) Len() int           { return len(h) }
func (h checkHeap) Less(i, j int) bool { return h[i].check.Before(h[j].check) }

func (h checkHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *checkHeap) Push(x any) {
	q := x.(*expiringQueue)
	q.index = len(*h)
	*h = append(*h, q)
}

// Pop implements heap.Interface.
func (h *checkHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}
