package queuegroup

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// queueExpiry owns the deletion of queues that were unused for too long (x-expires, RabbitMQ's queue TTL).
// Consumers, basic.get, declares and delayed messages count as use. The other parts note each use in the timers. The
// timers live in the leader's memory, and restart after an election.
type queueExpiry struct {
	replica  *replica.Replica
	deaths   *deaths.Tracker
	ttl      *queueTimers // the timers for x-expires
	absence  *absence
	metadata Metadata
}

// watchQueue starts a queue's timer, if the queue has x-expires. A paused queue doesn't expire.
func (e *queueExpiry) watchQueue(q entry.QueueID) {
	info, _ := e.replica.State.Queue(q)
	if info.Settings.UnusedFor != 0 && !info.Settings.Paused {
		e.ttl.watch(q, info.Settings.UnusedFor)
	}
}

// applied updates the timers of the queues that an entry has deleted, created or given new settings.
func (e *queueExpiry) applied(fx *queue.Effects) {
	for _, q := range fx.Deleted {
		e.ttl.forget(q)
	}
	for _, q := range fx.Created {
		e.watchQueue(q)
	}
	for _, q := range fx.DueChanged { // A delayed message may have become ready. Consumers get the whole x-expires to fetch it.
		e.ttl.used(q)
	}
	// New settings may have changed x-expires, so start the timer again, unless the deletion is already proposed.
	for _, q := range fx.Configured {
		if !e.ttl.isDeleting(q) {
			e.ttl.forget(q)
			e.watchQueue(q)
		}
	}
}

// unusedTime returns how long a queue with x-expires has been unused, and 0 for other queues.
func (e *queueExpiry) unusedTime(id entry.QueueID) time.Duration {
	q, now := e.ttl.queues[id], e.replica.Loop.Now()
	if q == nil || e.isInUse(id) {
		return 0
	}
	return max(min(now.Sub(q.lastUsed), now.Sub(e.absence.assumedUse(now))), 0)
}

// arrivalGrace is the least time that a moved queue has left, unless its x-expires is shorter. The requests that have
// waited for the move may be uses, and must arrive in time.
const arrivalGrace = 5 * time.Second

// resume lets the timer of a moved queue go on from the time that the queue was unused in its former group.
func (e *queueExpiry) resume(id entry.QueueID, unused time.Duration) {
	if q := e.ttl.queues[id]; q != nil && !q.deleting {
		q.lastUsed = e.replica.Loop.Now().Add(-max(min(unused, q.unusedFor-arrivalGrace), 0))
		e.ttl.checkAt(q, q.lastUsed.Add(q.unusedFor))
	}
}

func (e *queueExpiry) isInUse(q entry.QueueID) bool {
	return e.replica.Dispatcher.Consumers(q) > 0 || e.hasDelayed(q) || e.absence.lacksReport(q)
}

// deleteUnused proposes to delete expired queues. As in RabbitMQ, the queues' messages are deleted too.
//
// The deletion goes through the group's log first, and then to the topology (Metadata.Expired). So the
// deletion takes effect only if the group commits it. If a client tries to use the queue meanwhile,
// the client learns the true outcome of the deletion, even if the leader changes.
func (e *queueExpiry) deleteUnused() {
	now := e.replica.Loop.Now()
	if e.ttl.next(now) == nil {
		return
	}
	// An unreachable broker may still have consumers, so every queue counts as used until this time: see absent.go.
	assumed := e.absence.assumedUse(now)
	// next returns a queue whose check is due. Each case postpones that check or ends it, so the loop advances.
	for q := e.ttl.next(now); q != nil; q = e.ttl.next(now) {
		if assumed.After(q.lastUsed) {
			q.lastUsed = assumed
		}
		expires := q.lastUsed.Add(q.unusedFor)
		switch {
		case e.isInUse(q.id):
			q.lastUsed = now
			e.ttl.checkAt(q, now.Add(q.unusedFor))
		case e.replica.IsMoving(q.id): // The other group may have consumers, so the time begins anew after the relocation.
			q.lastUsed = now
			e.ttl.checkAt(q, now.Add(raftgroup.TickInterval))
		case e.deaths.HasJobs(q.id): // Dead-lettering must finish first.
			e.ttl.checkAt(q, now.Add(raftgroup.TickInterval))
		case expires.After(now):
			e.ttl.checkAt(q, expires)
		case e.deaths.AwaitsTarget(q.id): // The deletion would lose the dead letters that wait.
			e.ttl.checkAt(q, now.Add(time.Second))
		case e.isKeptBySession(q.id, now.Sub(q.lastUsed)):
			e.ttl.checkAt(q, now.Add(q.unusedFor))
		default:
			e.ttl.setDeleting(q)
			e.replica.Loop.SubmitInternal(&raftgroup.Submission{
				Ops: queue.AppendDelete(raftgroup.TakeOps(), q.id, false),
				Done: func(o raftgroup.Outcome) {
					if isCommitted(o) {
						e.metadata.Expired(q.id)
					}
				},
			})
		}
	}
}

// isKeptBySession reports whether an MQTT session still needs a queue that has been unused for the given time. Such
// a queue must live as long as its session. Each CONNECT may give the session another expiry, but the queue's
// argument x-expires never changes, so it may be too short. That argument is therefore ignored while the queue has a
// session. An expiry from a policy does delete the queue, because an operator has asked for it.
func (e *queueExpiry) isKeptBySession(id entry.QueueID, unused time.Duration) (kept bool) {
	e.replica.Topology.View(func(s *topology.State) {
		q := s.QueueByID(id)
		kept = q != nil && s.MQTT().HasSession(q) && !queueargs.ExpiresByPolicy(q, unused)
	})
	return kept
}

// hasDelayed reports whether a queue has delayed messages, or will get some from its former group.
func (e *queueExpiry) hasDelayed(q entry.QueueID) bool {
	info, _ := e.replica.State.Queue(q)
	return info.Delayed > 0 || info.AwaitsDelayed
}
