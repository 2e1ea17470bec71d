package queuegroup

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file deletes the stored auto-delete queues, which are those on disk. If the leader sees a client end such a
// queue's last consumer, it deletes the queue at once. If the queue loses that consumer in any other way, the client
// may come back, so the queue waits for a new consumer. That covers each case in which the leader can't know why the
// consumer ended: an election, a broken lane, a restart of all brokers or a relocation. The log says only that the
// queue has had a consumer, and not when that consumer ended. So each new leader starts the wait again.
//
// The leader proposes the deletion itself, instead of sending a request that could reach a later leader. So a leader
// that was paused and replaced can't delete a queue for which the new leader still awaits a consumer.
//
// In-memory auto-delete queues don't wait. Only the topology knows that they are auto-delete: in this group, their
// queue.Settings.AutoDelete is false. Metadata.LastConsumerGone deletes them.
//
// A visitor is a consumer that only copies messages, such as the command line's: see entry.VisitorKey. An auto-delete
// queue belongs to its ordinary consumers, so a visitor must not cost it a message. A visitor doesn't count as the
// queue's first consumer, and its leaving ends the queue only if that is empty.
//
// A visitor may outlast the last ordinary consumer. A stored queue then waits for a new consumer, and a queue in
// memory ends when the visitor leaves.

const (
	// consumerWait is how long a queue waits for a new consumer.
	consumerWait = 30 * time.Minute
	// If a consumer ends within resumeGrace after its session has resumed, its queue waits for a new consumer.
	// Example: a broker is paused, and its client gives up on it. The broker wakes, reports the consumer, and only
	// then notices the closed connection. That looks like the client's choice, but isn't. A new leader can't tell
	// which broker was paused, so it grants that time to all reported consumers.
	resumeGrace = 10 * time.Second
	// leaveTimeout is how long the reply to the last consumer's cancel or close waits for the queue's deletion. Dead
	// letters and relocations can delay that deletion.
	leaveTimeout = time.Second
)

// parting says how a consumer has ended.
type parting uint8

const (
	byClient    parting = iota // its client has cancelled it, or has closed or lost its channel
	notByClient                // its broker has closed the connection, its queue is relocated, or the cause is unknown
)

// partingOf says how a Close ends its channel's consumers.
func partingOf(m groupmsg.Close) parting {
	if m.IsSentAway {
		return notByClient
	}
	return byClient
}

// autoDelete owns the auto-delete queues that have lost their last consumer, and decides when they end.
//
// Each deletion goes through a timer in the field "unconsumed":
//
//  1. consumerGone starts the timer. It is due at once if the client has left by choice (endNow), and otherwise after
//     consumerWait (awaitConsumer). A new leader, and a group that creates or configures the queue, use watchQueue.
//  2. noteConsumer removes the timer if a new consumer comes.
//  3. deleteUnconsumed proposes the deletion once the timer is due, and mayEnd allows it.
//  4. When the group has deleted the queue, Metadata.AutoDeleted removes it from the topology.
type autoDelete struct {
	replica   *replica.Replica
	recorder  *counting.Recorder
	deaths    *deaths.Tracker
	consumers *consumers
	ttl       *queueTimers // the timers for x-expires
	sessions  *sessionLog
	absence   *absence
	requeues  *requeues
	deletions *Deletions
	metadata  Metadata

	unconsumed queueTimers            // the timers of stored auto-delete queues without consumers
	outlasted  map[entry.QueueID]bool // queues in memory that an ordinary consumer has left to others
}

// noteConsumer stops an auto-delete queue's wait for a consumer. It is also called for each consumer that a resuming
// gateway reports, whether the leader has kept that consumer or not.
func (a *autoDelete) noteConsumer(c *consumer) {
	info, _ := a.replica.State.Queue(c.Queue)
	if !info.Settings.AutoDelete {
		return
	}
	a.unconsumed.forget(c.Queue)
	// Record the first consumer in the log. An auto-delete queue that has never had one is not deleted.
	if !info.Settings.HadConsumer && !c.IsVisitor {
		a.replica.OwnOps = queue.AppendNoteConsumer(a.replica.OwnOps, c.Queue)
	}
	// A session that is not ready is resuming, so its broker may have been paused or partitioned: see resumeGrace.
	if !c.session.gateway.Ready() {
		c.graceEnd = max(c.graceEnd, a.replica.Time()+int64(resumeGrace))
	}
}

// knowsAllConsumers reports whether a queue can have no consumers other than those that this leader knows.
func (a *autoDelete) knowsAllConsumers(q entry.QueueID) bool {
	return a.sessions.isRecovered() && a.replica.IsAtRest(q) && !a.absence.missesConsumer(q)
}

// hasLeft reports whether a consumer has ended by its client's choice, and nobody is expected to come back.
func (a *autoDelete) hasLeft(c *consumer, how parting) bool {
	// A shovel or a federation link replaces its consumer when it changes its broker.
	isOfClient := !c.OfLink || c.IsVisitor
	// noteConsumer and expectReconnects set graceEnd.
	return how == byClient && isOfClient && a.replica.Time() >= c.graceEnd
}

// expectReconnects is called when the leader gives up consumers of the chosen queues, whose clients may still be
// connected to a paused or partitioned broker. For the time consumerWait, hasLeft is then false for the remaining
// consumers of those queues, so their end deletes no queue at once. It takes O(consumers) time.
func (a *autoDelete) expectReconnects(chosen func(entry.QueueID) bool) {
	end := a.replica.Time() + int64(consumerWait)
	for _, c := range a.consumers.byID {
		if chosen(c.Queue) {
			c.graceEnd = end
		}
	}
}

// awaitConsumer starts the wait of an auto-delete queue that has had a consumer, has none now, and isn't waiting yet.
func (a *autoDelete) awaitConsumer(info *queue.Info) {
	isAbandoned := info.Settings.HadConsumer && a.replica.Dispatcher.Consumers(info.ID) == 0
	if isAbandoned && a.unconsumed.queues[info.ID] == nil {
		a.unconsumed.watch(info.ID, consumerWait)
		// The former consumer may still exist at an absent broker. Neither a new leader nor a relocated queue's new
		// group knows which broker had it.
		a.absence.miss(info.ID)
	}
}

// watchQueue is like awaitConsumer, for a queue's id.
func (a *autoDelete) watchQueue(q entry.QueueID) {
	info, _ := a.replica.State.Queue(q)
	a.awaitConsumer(&info)
}

// applied updates the timers of the queues that an entry has deleted, created or given new settings.
func (a *autoDelete) applied(fx *queue.Effects) {
	for _, q := range fx.Deleted {
		a.unconsumed.forget(q)
		delete(a.outlasted, q)
	}
	for _, q := range fx.Created {
		a.watchQueue(q)
	}
	for _, q := range fx.Configured {
		// A queue that x-expires is already deleting needs no wait for a consumer.
		if !a.ttl.isDeleting(q) {
			a.watchQueue(q)
		}
	}
}

// endNow makes deleteUnconsumed delete a queue in this round, if it can. The callback runs when the topology has
// dropped the queue too, or after leaveTimeout.
func (a *autoDelete) endNow(q entry.QueueID, done func()) {
	answer := sync.OnceFunc(a.onLoop(done))
	timeout := time.AfterFunc(leaveTimeout, answer)
	// Replace the queue's timer with one that is due now.
	a.unconsumed.forget(q)
	a.unconsumed.watch(q, 0)
	a.unconsumed.queues[q].ended = func() {
		timeout.Stop()
		answer()
	}
}

// deleteUnconsumed proposes to delete the auto-delete queues whose time has come, with their messages.
func (a *autoDelete) deleteUnconsumed() {
	now := a.replica.Loop.Now()
	for q := a.unconsumed.next(now); q != nil; q = a.unconsumed.next(now) {
		if !a.mayEnd(q.id) {
			a.unconsumed.checkAt(q, now.Add(raftgroup.TickInterval))
			continue
		}
		// Postpone the timer, so that the deletion isn't proposed again while it awaits its commit. Applying the
		// deletion removes the timer.
		a.unconsumed.checkAt(q, now.Add(consumerWait))
		info, _ := a.replica.State.Queue(q.id)
		var fence topology.Fence
		a.replica.Topology.View(func(s *topology.State) { fence = s.RepairFence() })
		a.deletions.proposeDeletion(q.id, false, func(*groupmsg.Reply) { a.unregister(q, &info, fence) })
	}
}

// unregister removes a queue from the topology, after the group has deleted it.
func (a *autoDelete) unregister(q *expiringQueue, info *queue.Info, fence topology.Fence) {
	if q.ended != nil { // The last consumer's client waits: see endNow.
		a.metadata.AutoDeleted(q.id, fence, q.ended)
		return
	}
	a.replica.Loop.Logger().Warn("an auto-delete queue has ended, because no new consumer has come",
		"vhost", info.Settings.Vhost, "queue", info.Settings.Name,
		"waited", consumerWait, "messages", info.Messages+info.Delayed)
	a.metadata.AutoDeleted(q.id, fence, func() {})
}

// mayEnd reports whether a queue without consumers can be deleted now. The deletion must wait for the queue's dead
// letters to be published. It also waits for pending requeues, because a requeue may make a message die. And it
// waits for the end of a relocation, because the queue may have consumers in the other group.
func (a *autoDelete) mayEnd(id entry.QueueID) bool {
	if !a.deletions.isThereToStay(id) || a.requeues.isPending(id) || a.deaths.HasJobs(id) {
		return false
	}
	return a.replica.IsAtRest(id)
}

// consumerGone records that a queue lost a consumer. If that deletes the queue at once, the callback waits for the
// deletion.
func (a *autoDelete) consumerGone(c *consumer, how parting, done func()) {
	a.ttl.used(c.Queue)
	a.recorder.Changes.Note(c.Queue)
	switch {
	case !a.hasNoConsumer(c.Queue):
		a.noteOutlasted(c)
		done()
	case c.IsVisitor:
		a.lastVisitorGone(c, how, done)
	default:
		a.lastConsumerGone(c, how, done)
	}
}

// hasNoConsumer reports whether a queue still exists in this running group, and has no consumer.
func (a *autoDelete) hasNoConsumer(q entry.QueueID) bool {
	_, there := a.replica.State.Queue(q)
	return there && a.replica.Dispatcher.Consumers(q) == 0 && a.replica.Loop.Err() == nil
}

// lastConsumerGone ends an auto-delete queue, or lets it wait for a new consumer. REQUIRES: hasNoConsumer.
func (a *autoDelete) lastConsumerGone(c *consumer, how parting, done func()) {
	delete(a.outlasted, c.Queue)
	info, _ := a.replica.State.Queue(c.Queue)
	switch {
	case !info.Settings.AutoDelete:
		a.leaveToTopology(c.Queue, done)
	case a.knowsAllConsumers(c.Queue) && a.hasLeft(c, how):
		a.endNow(c.Queue, done)
	default:
		a.awaitConsumer(&info)
		done()
	}
}

// noteOutlasted records that an ordinary consumer has left a queue that still has other consumers.
func (a *autoDelete) noteOutlasted(c *consumer) {
	if a.replica.InMemory && !c.IsVisitor && a.replica.Dispatcher.Consumers(c.Queue) > 0 {
		base.Put(&a.outlasted, c.Queue, true)
	}
}

// lastVisitorGone is like lastConsumerGone, for a visitor.
func (a *autoDelete) lastVisitorGone(c *consumer, how parting, done func()) {
	dispatcher := a.replica.Dispatcher // Each term has its own.
	// The queue counts the visitor's last messages until their acks are applied.
	a.replica.Loop.After(func() {
		switch {
		case a.replica.Dispatcher != dispatcher || !a.hasNoConsumer(c.Queue):
			done()
		case a.outlasted[c.Queue] || (!c.IsOnlooker && a.isEmpty(c.Queue)):
			a.lastConsumerGone(c, how, done)
		default:
			a.watchQueue(c.Queue)
			done()
		}
	})
}

func (a *autoDelete) isEmpty(q entry.QueueID) bool {
	info, _ := a.replica.State.Queue(q)
	return info.Messages+info.Delayed == 0
}

// leaveToTopology tells the topology that a queue has lost its last consumer. The topology deletes the queue if it is
// an in-memory auto-delete queue, which this group can't recognize.
func (a *autoDelete) leaveToTopology(q entry.QueueID, done func()) {
	if a.absence.leavesOrphan(q) {
		a.absence.addOrphan(q) // An unreachable broker may still have a consumer, so the topology is told later.
		done()
		return
	}
	a.metadata.LastConsumerGone(q, a.onLoop(done))
}

// onLoop returns a function that runs f on the loop's goroutine, or at once if the loop has ended.
func (a *autoDelete) onLoop(f func()) func() {
	return func() {
		if !a.replica.Loop.Call(f) {
			f()
		}
	}
}
