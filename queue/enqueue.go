package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// enqueue applies a publish. Dead letters have rules of their own, and so have restored messages, which come from a
// backup, a migration or a relocation.
func (m *Machine) enqueue(ordinal int, op *Op, fx *Effects) {
	switch {
	case op.Restored.present:
		m.enqueueRestored(ordinal, op, fx)
	case op.kept:
		m.enqueueKeptLetter(ordinal, op, fx)
	case op.Death.Sequence > 0:
		m.enqueueDeadLetter(ordinal, op, fx)
	default:
		m.enqueueOrdinary(ordinal, op, fx)
	}
}

// enqueueOrdinary checks a publish as a whole, offers it to its queues, and records the outcome.
func (m *Machine) enqueueOrdinary(ordinal int, op *Op, fx *Effects) {
	// A check that stops the publish also records the reason in fx.
	numbered := op.Sequence > 0
	if numbered && !m.producers.isNew(ordinal, op, fx) {
		return
	}
	if numbered && m.producers.tooOldForQueue(ordinal, op, fx) {
		return
	}
	if m.refuseIfSealed(ordinal, op, fx) {
		return
	}
	switch outcome := m.offerToQueues(op, fx); {
	case outcome.missing > 0 && outcome.missing == op.Queues():
		fx.report(ordinal, op, NoQueue)
	case outcome.refused:
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: Full, N: outcome.deadLettering})
		m.sessions.rememberRefusal(ordinal)
	case outcome.stored && numbered:
		m.producers.remember(op, m.current.now)
	}
}

// offerOutcome says what the target queues have done with a publish.
type offerOutcome struct {
	missing       int    // the number of queues that don't exist
	stored        bool   // a queue has stored the message
	refused       bool   // a queue was full
	deadLettering uint64 // the number of full queues that keep the message, in order to dead-letter it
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
func (m *Machine) offerToQueues(op *Op, fx *Effects) offerOutcome {
	numbered := op.Sequence > 0
	storeNowhere := numbered && m.refuses(op)
	outcome := offerOutcome{refused: storeNowhere}
	for i := range op.Queues() {
		q := m.queues.find(op.QueueAt(i))
		switch {
		case q == nil:
			outcome.missing++
		case q.hasTracked(op) || m.producers.hasPublish(q, op):
			fx.Duplicates++
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		case q.deduplicates(op) && m.keys.isDuplicate(q, op):
			fx.Deduplicated = append(fx.Deduplicated, q.id)
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		case m.current.findsFull(q, op):
			outcome.refused = true
			if m.overflow(q, op, fx) {
				outcome.deadLettering++
			}
		case storeNowhere: // Another target queue is full.
		case numbered && q.hadInFormerGroup(op):
			fx.Duplicates++
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		default:
			outcome.stored = true
			m.receipts.track(q, op)
			m.put(q, op, 0, fx)
			if q.deduplicates(op) {
				m.keys.remember(q, op, fx)
			}
		}
	}
	return outcome
}

// put adds a message with the given delivery count to a queue. The special count droppedCount means that a full
// queue has refused the message, and keeps it only to dead-letter it. Such a message is never delayed.
func (m *Machine) put(q *queueState, op *Op, deliveries uint64, fx *Effects) {
	if q.stream != nil {
		m.streams.put(q, op, fx)
		return
	}
	fx.Enqueued = true
	if op.limitRule == ExceedIfFull {
		defer q.raised.raise(q)
	}
	if op.Delay.For > 0 && deliveries != droppedCount {
		m.delays.delay(q, op, deliveries, fx)
		fx.notePut(q.id, entry.MessageID(q.delayed.last), op)
		return
	}
	l := q.levelForOp(op)
	l.Last++
	m.putAt(q, uint64(l.Last), op, deliveries, fx)
	fx.notePut(q.id, l.Last, op)
}

// putAt adds a message to a queue under the given id, and records what the queue's features need to know of it. put
// passes the next id of the message's level, and enqueueRelocated may pass the id that the message had in its former
// group.
func (m *Machine) putAt(q *queueState, id uint64, op *Op, deliveries uint64, fx *Effects) {
	q.putRecord(id, m.current.recordOf(op, deliveries))
	q.bytes += uint64(op.Size)
	// The content stays in the log entry, so the message counts as a reference to that entry.
	m.entries.retainCurrent()
	m.current.touch(q, fx)
	if q.settings.LimitsBytes {
		q.addBodySize(id, m.current.bodySizeOf(op))
	}
	if q.settings.GroupHeader != "" {
		q.setOrderKey(id, m.current.orderKeyOf(q, op))
	}
	if deliveries == droppedCount {
		q.dropped = true
		// The message counts as unacked, so that it doesn't count towards the queue's length limit.
		q.unacked = q.unacked.plus(1, int64(q.bodySizeOf(id)))
		fx.Overflowed = append(fx.Overflowed, OverflowedMessage{q.id, entry.MessageID(id)})
	} else if q.settings.Deduplication.whileQueued() {
		m.keys.hold(q, id, op)
	}
	if q.settings.Expires || op.Kind == EnqueueExpiring {
		m.entries.setExpiry(q, id, op, fx)
	}
	if op.Restored.present && op.Restored.retry != (RetryState{}) {
		m.retrier.applyRetried(q, id, op.Restored.retry, fx)
	}
}
