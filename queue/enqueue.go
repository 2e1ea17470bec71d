package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// enqueuer applies the ops that add messages. It decides which queues take a message, and tells the other parts of it.
type enqueuer struct {
	current   *currentEntry
	queues    *queueSet
	entries   *liveEntries
	sessions  *sessionTable
	producers *producers
	receipts  *receipts
	keys      *deduplicator
	retrier   *retrier
	delays    *delayer
	streams   *streamWriter
}

// enqueue applies a publish. Dead letters have rules of their own, and so have restored messages, which come from a
// backup, a migration or a relocation.
func (e *enqueuer) enqueue(ordinal int, op *Op, fx *Effects) {
	switch {
	case op.Restored.present:
		e.enqueueRestored(ordinal, op, fx)
	case op.kept:
		e.enqueueKeptLetter(ordinal, op, fx)
	case op.Death.Sequence > 0:
		e.enqueueDeadLetter(ordinal, op, fx)
	default:
		e.enqueueOrdinary(ordinal, op, fx)
	}
}

// enqueueOrdinary checks a publish as a whole, offers it to its queues, and records the outcome.
func (e *enqueuer) enqueueOrdinary(ordinal int, op *Op, fx *Effects) {
	// A check that stops the publish also records the reason in fx.
	numbered := op.Sequence > 0
	if numbered && !e.producers.isNew(ordinal, op, fx) {
		return
	}
	if numbered && e.producers.tooOldForQueue(ordinal, op, fx) {
		return
	}
	if e.refuseIfSealed(ordinal, op, fx) {
		return
	}
	switch outcome := e.offerToQueues(op, fx); {
	case outcome.missing > 0 && outcome.missing == op.Queues():
		fx.report(ordinal, op, NoQueue)
	case outcome.refused:
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: Full, N: outcome.deadLettering, Queue: outcome.full})
		e.sessions.rememberRefusal(ordinal)
	case outcome.stored && numbered:
		e.producers.remember(op, e.current.now)
	case outcome.knewKey > 0 && outcome.knewKey+outcome.missing == op.Queues():
		fx.report(ordinal, op, OK) // See OpResult.IsDuplicate.
	}
}

// offerOutcome says what the target queues have done with a publish.
type offerOutcome struct {
	missing       int           // the number of queues that don't exist
	knewKey       int           // the number of queues that have the deduplication key from another publish
	stored        bool          // a queue has stored the message
	refused       bool          // a queue was full
	deadLettering uint64        // the number of full queues that keep the message, in order to dead-letter it
	full          entry.QueueID // the last of the full queues
}

// offerToQueues lets each target queue ignore a publish as a duplicate, refuse it, or store it. A retry may be new to
// only some of its queues, for example if one of them was relocated to this group after the first attempt.
//
// The group doesn't remember the number of a refused publish, so the producer's retry counts as new. To avoid
// duplicates from that retry, a numbered publish is enqueued in all of its queues or in none. Take a publish to the
// queues A and B, of which B is full:
//
//	the publish has      A           B         result
//	no sequence number   stores it   refuses   Full
//	a sequence number    skips it    refuses   Full; a retry reaches both once B has room
func (e *enqueuer) offerToQueues(op *Op, fx *Effects) offerOutcome {
	numbered := op.Sequence > 0
	storeNowhere := numbered && e.refuses(op)
	outcome := offerOutcome{refused: storeNowhere}
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		switch {
		case q == nil:
			outcome.missing++
		case q.hasTracked(op) || e.producers.hasPublish(q, op):
			fx.Duplicates++
			fx.Losses.turnedAway(e.current.index, q.id, op, figures.Duplicate)
		case q.deduplicates(op) && e.keys.isDuplicate(q, op):
			if !numbered || !q.hadInFormerGroup(op) {
				outcome.knewKey++
			}
			fx.Deduplicated = append(fx.Deduplicated, q.id)
			fx.Losses.turnedAway(e.current.index, q.id, op, figures.Duplicate)
		case e.current.findsFull(q, op):
			outcome.refused, outcome.full = true, q.id
			if e.overflow(q, op, fx) {
				outcome.deadLettering++
			}
		case storeNowhere: // Another target queue is full.
		case numbered && q.hadInFormerGroup(op):
			fx.Duplicates++
			fx.Losses.turnedAway(e.current.index, q.id, op, figures.Duplicate)
		default:
			outcome.stored = true
			e.receipts.track(q, op)
			e.put(q, op, 0, fx)
			if q.deduplicates(op) {
				e.keys.remember(q, op, fx)
			}
		}
	}
	return outcome
}

// put adds a message with the given delivery count to a queue. The special count droppedCount means that a full
// queue has refused the message, and keeps it only to dead-letter it. Such a message is never delayed.
func (e *enqueuer) put(q *queueState, op *Op, deliveries uint64, fx *Effects) {
	if q.stream != nil {
		e.streams.put(q, op, fx)
		return
	}
	fx.Enqueued = true
	if op.limitRule == ExceedIfFull {
		defer q.raised.raise(q)
	}
	if op.Delay.For > 0 && deliveries != droppedCount {
		e.delays.delay(q, op, deliveries, fx)
		fx.notePut(q.id, entry.MessageID(q.delayed.last), op)
		return
	}
	l := q.levelForOp(op)
	l.Last++
	e.putAt(q, uint64(l.Last), op, deliveries, fx)
	fx.notePut(q.id, l.Last, op)
}

// putAt adds a message to a queue under the given id, and records what the queue's features need to know of it. put
// passes the next id of the message's level, and enqueueRelocated may pass the id that the message had in its former
// group.
func (e *enqueuer) putAt(q *queueState, id uint64, op *Op, deliveries uint64, fx *Effects) {
	q.putRecord(id, e.current.recordOf(op, deliveries))
	q.bytes += uint64(op.Size)
	// The content stays in the log entry, so the message counts as a reference to that entry.
	e.entries.retainCurrent()
	e.current.touch(q, fx)
	if q.settings.LimitsBytes {
		q.addBodySize(id, e.current.bodySizeOf(op))
	}
	if q.settings.GroupHeader != "" {
		q.setOrderKey(id, e.current.orderKeyOf(q, op))
	}
	if deliveries == droppedCount {
		q.dropped = true
		// The message counts as unacked, so that it doesn't count towards the queue's length limit.
		q.unacked = q.unacked.plus(1, int64(q.bodySizeOf(id)))
		fx.Overflowed = append(fx.Overflowed, OverflowedMessage{q.id, entry.MessageID(id)})
	} else if q.settings.Deduplication.whileQueued() {
		e.keys.hold(q, id, op)
	}
	if q.settings.Expires || op.Kind == EnqueueExpiring {
		e.entries.setExpiry(q, id, op, fx)
	}
	if op.Restored.present && op.Restored.retry != (RetryState{}) {
		e.retrier.applyRetried(q, id, op.Restored.retry, fx)
	}
}
