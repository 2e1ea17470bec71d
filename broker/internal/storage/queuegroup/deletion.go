package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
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
//   - A sealed queue is being relocated, and may have consumers and messages in its new group. The client's broker
//     notices the relocation and tries again, this time checking the condition in both groups.

// Deletions owns the pending deletions of queues, and the requests that wait for their results.
type Deletions struct {
	replica     *replica.Replica
	deaths      *deaths.Tracker
	ttl         *queueTimers // the timers for x-expires
	absence     *absence
	relocations *relocations
	deliveries  *deliveries
	metadata    Metadata
	onLost      func([]*topology.Queue) // may be nil

	// pending maps each queue with a pending deletion to the callbacks that wait for the result.
	pending map[entry.QueueID][]func()
}

// deleteQueue serves MsgDelete. It proposes to delete a queue, or replies with the reason for a refusal:
//
//  1. It waits until this broker's leadership is confirmed and the earlier submissions are applied, so that it judges
//     the queue's current state.
//  2. It waits for the result of an earlier deletion of the same queue, if one is pending.
//  3. It removes the messages that have died, for example by expiry, so that they don't count as ready.
//  4. It checks the client's conditions, and whether messages of the queue are being dead-lettered (HasJobs).
//  5. If nothing speaks against the deletion, it calls proposeDeletion.
//
// The deletion would lose the messages that are being dead-lettered. So the first request gets ErrDeadLettering. The
// gateway then waits for those messages, and asks again with deadLettered set, which skips that check: see
// gateway.Requests.Delete.
func (d *Deletions) deleteQueue(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	ifUnused, ifEmpty, deadLettered := m.Delete()
	from.AfterReadIndex(func() {
		d.afterDeletion(from, m.Queue, func() {
			d.deliveries.removeDeadNow() // A publish or a requeue of this round may have made messages die.
			_, there := d.replica.State.Queue(m.Queue)
			sealed := d.relocations.isSealed(m.Queue)
			// These are the two cases at the top of this file, in which the leader can't see all consumers.
			mayBeUsed := sealed || (there && d.absence.missesConsumer(m.Queue))
			switch {
			case ifEmpty && (d.replica.Dispatcher.Ready(m.Queue) > 0 || sealed):
				reply(gateway.NewReply(gateway.ErrNotEmpty))
			case ifUnused && (d.replica.Dispatcher.Consumers(m.Queue) > 0 || mayBeUsed):
				reply(gateway.NewReply(gateway.ErrInUse))
			case !deadLettered && d.deaths.HasJobs(m.Queue):
				reply(gateway.NewReply(gateway.ErrDeadLettering))
			// With the strategy at-least-once, a dead message stays in this queue until its target accepts it. Such
			// a message is not ready, but the deletion would lose it, so the queue doesn't count as empty.
			case ifEmpty && d.deaths.MayKeep(m.Queue):
				reply(gateway.NewReply(gateway.ErrNotEmpty))
			default:
				d.proposeDeletion(m.Queue, ifEmpty, reply)
			}
		})
	})
}

// proposeDeletion submits the op that deletes a queue, and replies with the number of ready messages that were
// removed. The op's result N can't be the reply as it is, because it counts the unacked messages too.
//
// For example, the queue has 5 ready and 2 unacked messages now, and 3 publishes precede the op in the log. N is then
// 10, and the reply is 8. With ifEmpty, a single such publish makes the op fail.
func (d *Deletions) proposeDeletion(q entry.QueueID, ifEmpty bool, reply func(*gateway.Message)) {
	ready, unacked := d.replica.Dispatcher.Ready(q), d.replica.Dispatcher.Unacked(q)
	s := &raftgroup.Submission{Done: func(o raftgroup.Outcome) {
		_, there := d.replica.State.Queue(q)
		switch {
		case !isCommitted(o): // No reply: the next leader may commit the deletion, and the gateway asks that leader.
		// The queue has survived the op, so it has got a ready message meanwhile.
		case ifEmpty && there:
			reply(gateway.NewReply(gateway.ErrNotEmpty))
		default:
			if len(o.Ops) > 0 && o.Ops[0].N > ready+unacked { // Publishes were committed just before the deletion.
				ready = o.Ops[0].N - unacked
			}
			d.metadata.Deleted(q)
			reply(gateway.NewRemovedReply(ready))
		}
	}}
	if ifEmpty {
		// Only ready messages forbid the deletion. The log doesn't know which are unacked, so the op lists those.
		s.Ops = queue.AppendDeleteEmpty(raftgroup.TakeOps(), q, d.replica.Dispatcher.NotReady(q))
	} else {
		s.Ops = queue.AppendDelete(raftgroup.TakeOps(), q, false)
	}
	// The key alone marks the deletion as pending. No callback waits yet.
	d.pending[q] = nil
	s.OnApplied = append(s.OnApplied, func() {
		waiting := d.pending[q]
		delete(d.pending, q)
		for _, f := range waiting {
			f()
		}
	})
	d.replica.Loop.SubmitInternal(s)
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
// lose those. So Discard takes these steps on the group's loop:
//
//  1. It waits until the earlier submissions are applied (Loop.After).
//  2. It removes the messages that have died, and waits until they are dead-lettered (AfterJobs).
//  3. If the queue still exists and this broker still leads, it adds the deletion to the leader's own ops.
func (d *Deletions) Discard(record *topology.Queue) {
	q := record.ID
	mayDelete := func() bool {
		_, there := d.replica.State.Queue(q)
		return there && d.replica.Loop.Term() != 0 && d.replica.Loop.Err() == nil
	}
	d.replica.Loop.Call(func() {
		if !mayDelete() {
			return
		}
		// The topology no longer has the record, but the queue's last dead letters need it for their routing.
		d.deaths.KeepRecord(record)
		d.replica.Loop.After(func() {
			d.deliveries.removeDeadNow()
			d.deaths.AfterJobs(q, func() {
				if mayDelete() {
					d.replica.OwnOps = queue.AppendDelete(d.replica.OwnOps, q, false)
				}
			})
		})
	})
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
