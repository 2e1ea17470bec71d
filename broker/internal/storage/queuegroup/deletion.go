package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/deaths"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A client may make a deletion conditional: the queue must be empty, or it must be unused. Such a
// condition must still hold when the deletion is applied:
//
//   - If a message is published in the meantime, it precedes the deletion in the log, so the
//     deletion fails.
//   - Consumers exist only in the leader's memory, so the log can't order them. Instead, new
//     consumers wait for the deletion's result.
//
// In two cases the leader can't know whether the condition holds, so it refuses the deletion:
//
//   - A paused or partitioned broker may still have a consumer: see absent.go.
//   - A sealed queue is moving, and may have consumers and messages in its new group.

// Deletions owns the pending deletions of queues, and the requests that wait for their results.
type Deletions struct {
	replica    *replica.Replica
	deaths     *deaths.Tracker
	ttl        *queueTimers // the timers for x-expires
	absence    *absence
	deliveries *deliveries
	metadata   Metadata
	onLost     func([]*topology.Queue) // may be nil

	// pending maps each queue with a pending deletion to the callbacks that wait for the result.
	pending map[entry.QueueID][]func()
}

// deleteQueue serves Delete. It proposes to delete a queue, or replies with the reason for a refusal.
func (d *Deletions) deleteQueue(from *gateway.Session, m groupmsg.Delete, reply func(*groupmsg.Reply)) {
	d.onceCertain(from, m.Queue, func() {
		d.deliveries.removeDeadNow() // A publish or a requeue of this round may have made messages die.
		if err := d.refusalOf(m); err != nil {
			reply(groupmsg.NewReply(err))
			return
		}
		d.proposeDeletion(m.Queue, m.IfEmpty, reply)
	})
}

// refusalOf returns the reason to refuse a Delete, or nil.
func (d *Deletions) refusalOf(m groupmsg.Delete) error {
	q := m.Queue
	_, there := d.replica.State.Queue(q)
	sealed := d.replica.IsSealed(q)
	// These are the two cases at the top of this file, in which the leader can't see all consumers.
	mayBeUsed := sealed || (there && d.absence.missesConsumer(q))
	switch {
	case m.IfEmpty && (d.hasMessages(q) || sealed):
		return groupmsg.ErrNotEmpty
	case m.IfUnused && (d.replica.Dispatcher.Consumers(q) > 0 || mayBeUsed):
		return groupmsg.ErrInUse
	case !m.DeadLettered && d.deaths.HasJobs(q):
		// The deletion would lose the messages that are being dead-lettered. The gateway waits for them, and asks
		// again with DeadLettered set: see gateway.Requests.Delete.
		return groupmsg.ErrDeadLettering
	case m.IfEmpty && d.deaths.MayKeep(q):
		// A dead message stays in this queue until its target accepts it. Such a message counts as leaving, but
		// the deletion would lose it.
		return groupmsg.ErrNotEmpty
	}
	return nil
}

// hasMessages reports whether a queue has messages that forbid a deletion with if-empty.
func (d *Deletions) hasMessages(q entry.QueueID) bool {
	dispatcher := d.replica.Dispatcher
	return dispatcher.Ready(q) > 0 || dispatcher.Unacked(q) > entry.Count(d.dispensable(q))
}

// dispensable returns the messages that don't forbid a deletion with if-empty. Those are acked or dropped, and only
// await the op that removes them. Unlike in RabbitMQ, unacked messages forbid the deletion.
//
// That rule needs all brokers. One of release 0.7.0 lets a client's deletion overtake its report of the no-ack messages
// that the client has got, so those may still count as unacked here.
func (d *Deletions) dispensable(q entry.QueueID) []entry.Range {
	if d.replica.Topology.FormatLevel() < topology.UnackedLevel {
		return d.replica.Dispatcher.NotReady(q)
	}
	return queue.Leaving(d.replica.Dispatcher, q)
}

// proposeDeletion submits the op that deletes a queue, and replies with the number of ready messages that were
// removed. The op's result N can't be the reply as it is, because it counts the unacked messages too.
//
// For example, the queue has 5 ready and 2 unacked messages now, and 3 publishes precede the op in the log. N is then
// 10, and the reply is 8. With ifEmpty, a single such publish makes the op fail.
func (d *Deletions) proposeDeletion(q entry.QueueID, ifEmpty bool, reply func(*groupmsg.Reply)) {
	ready, unacked := d.replica.Dispatcher.Ready(q), d.replica.Dispatcher.Unacked(q)
	answer := func(o raftgroup.Outcome) {
		if !isCommitted(o) {
			return // The next leader may commit the deletion, and the gateway asks that leader.
		}
		if _, survived := d.replica.State.Queue(q); ifEmpty && survived {
			reply(groupmsg.NewReply(groupmsg.ErrNotEmpty))
			return
		}
		if len(o.Ops) > 0 && o.Ops[0].N > ready+unacked { // Publishes were committed just before the deletion.
			ready = o.Ops[0].N - unacked
		}
		d.metadata.Deleted(q)
		reply(groupmsg.Removed{Messages: ready}.Reply())
	}
	s := &raftgroup.Submission{Done: answer, OnApplied: []func(){func() { d.endPending(q) }}}
	if ifEmpty {
		// The log doesn't know which messages are about to leave, so the op lists those.
		s.Ops = queue.AppendDeleteEmpty(raftgroup.TakeOps(), q, d.dispensable(q))
	} else {
		s.Ops = queue.AppendDelete(raftgroup.TakeOps(), q, false)
	}
	d.pending[q] = nil // The key alone marks the deletion as pending. No callback waits yet.
	d.replica.Loop.SubmitInternal(s)
}

// endPending runs the callbacks that have waited for the result of a queue's deletion.
func (d *Deletions) endPending(q entry.QueueID) {
	waiting := d.pending[q]
	delete(d.pending, q)
	for _, f := range waiting {
		f()
	}
}

// onceCertain runs f once the leader's view of a queue can't be stale: its leadership is confirmed, the earlier
// submissions are applied, and the queue has no pending deletion. It drops f as afterDeletion does.
func (d *Deletions) onceCertain(from *gateway.Session, q entry.QueueID, f func()) {
	from.AfterReadIndex(func() { d.afterDeletion(from, q, f) })
}

// afterDeletion runs f once the queue has no pending deletion, which may be at once. If by then the
// gateway has resumed its session or the leader has changed, f is dropped: the gateway asks again.
func (d *Deletions) afterDeletion(from *gateway.Session, q entry.QueueID, f func()) {
	if waiting, deleting := d.pending[q]; deleting {
		d.pending[q] = append(waiting, func() { d.afterDeletion(from, q, f) })
		return
	}
	if from.Served() {
		f()
	}
}

// Discard deletes a queue that the topology has unregistered, if the queue exists and this broker leads the group. No
// client waits for it: the registry's Discarder calls it. Safe from any goroutine.
//
// Earlier rejections, requeues and publishes may have made some of the queue's messages die, and the deletion would
// lose those. So it waits until the earlier submissions are applied, and the dead messages are dead-lettered.
func (d *Deletions) Discard(record *topology.Queue) {
	q := record.ID
	d.replica.Loop.Call(func() {
		if !d.mayDiscard(q) {
			return
		}
		// The topology no longer has the record, but the queue's last dead letters need it for their routing.
		d.deaths.KeepRecord(record)
		d.replica.Loop.After(func() { d.discardAfterDeadLetters(q) })
	})
}

func (d *Deletions) discardAfterDeadLetters(q entry.QueueID) {
	d.deliveries.removeDeadNow()
	d.deaths.AfterJobs(q, func() {
		if d.mayDiscard(q) {
			d.replica.OwnOps = queue.AppendDelete(d.replica.OwnOps, q, false)
		}
	})
}

// mayDiscard reports whether a queue exists and this broker leads.
func (d *Deletions) mayDiscard(q entry.QueueID) bool {
	_, there := d.replica.State.Queue(q)
	return there && d.replica.Loop.Term() != 0 && d.replica.Loop.Err() == nil
}

// isThereToStay reports whether a queue exists and has no pending deletion.
func (d *Deletions) isThereToStay(q entry.QueueID) bool {
	_, there := d.replica.State.Queue(q)
	_, deleting := d.pending[q]
	// The timers know of the other kind of pending deletion, which x-expires has caused.
	return there && !deleting && !d.ttl.isDeleting(q)
}

// isCommitted reports whether a submission was committed. At the leader, ErrPublishTimeout is no failure to commit.
// It means that the submission was committed, but is on fewer replicas than its ack quorum requires.
func isCommitted(o raftgroup.Outcome) bool {
	return o.Err == nil || o.Err == raftgroup.ErrPublishTimeout
}
