package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// enqueue applies a publish, in these steps:
//
//  1. It hands on the ops with rules of their own: dead letters, and restored messages, which come from a backup, a
//     migration or a relocation.
//  2. If an idempotent producer has numbered the publish, it checks the publish as a whole. It stops at a repeat, and
//     at a number that is too old for the group's record (isNew) or for one that a relocated queue has brought along
//     (tooOldForQueue).
//  3. It refuses the publish if a target is sealed for a relocation, and would have to remember a sequence number or a
//     deduplication key. The queue's new group would not know that number or key, and would store a retry again.
//  4. Each target queue ignores the message as a duplicate, refuses it because the queue is full, or stores it. A retry
//     may be new to only some of its queues. For example, the first attempt has reached one queue here, and another
//     target queue was relocated to this group afterwards.
//  5. It reports the code Full if a queue has refused. Otherwise the group remembers the sequence number, if a queue
//     has stored the message.
//
// A producer may retry a publish that a full queue has refused, and the group has not remembered that number. To avoid
// duplicates from that retry, a numbered publish is enqueued in all of its queues or in none (storeNowhere). Take a
// publish to the queues A and B, of which B is full:
//
//	the publish has      A           B         result
//	no sequence number   stores it   refuses   Full
//	a sequence number    skips it    refuses   Full; a retry reaches both once B has room
func (m *Machine) enqueue(ordinal int, op *Op, fx *Effects) {
	if op.Restored.present {
		m.enqueueRestored(ordinal, op, fx)
		return
	}
	if op.kept { // The source of this dead letter keeps the original, and repeats the op until all targets have it.
		m.enqueueKeptLetter(ordinal, op, fx)
		return
	}
	if op.Death.Sequence > 0 { // This is any other dead letter.
		m.enqueueDeadLetter(ordinal, op, fx)
		return
	}
	hasProducer := op.Sequence > 0
	// Both calls record the outcome in fx.
	if hasProducer && (!m.producers.isNew(ordinal, op, fx) || m.tooOldForQueue(ordinal, op, fx)) {
		return
	}
	if m.refuseIfSealed(ordinal, op, fx) {
		return
	}
	putsBefore := m.puts // m.puts counts the stored messages.
	storeNowhere := hasProducer && m.refuses(op)
	refused := storeNowhere
	missing := 0
	var kept uint64 // the full queues that keep the message, in order to dead-letter it
	for i := range op.Queues() {
		q := m.queues.find(op.QueueAt(i))
		switch {
		case q == nil:
			missing++
			if missing == op.Queues() {
				fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: NoQueue})
			}
		// The publish is a retry that this queue already has, although other target queues may lack it.
		case q.hasTracked(op) || m.producers.hasPublish(q, op):
			fx.Duplicates++
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		case q.deduplicates(op) && m.keys.isDuplicate(q, op):
			fx.Deduplicated = append(fx.Deduplicated, q.id)
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		case q.settings.Refuses() && q.full(m.current.bodySizeOf(op)):
			refused = true
			if m.overflow(q, op, fx) {
				kept++
			}
		case storeNowhere: // Another target queue is full, so this queue must not store the message either.
		// The queue got the publish in a former group, before it was relocated.
		case hasProducer && q.hadInFormerGroup(op):
			fx.Duplicates++
			fx.Losses.turnedAway(m.current.index, q.id, op, figures.Duplicate)
		default:
			// After an op Tracked, the queue records the number too, so that a relocation takes the number along.
			m.receipts.track(q, op)
			m.put(q, op, 0, fx)
			if q.deduplicates(op) {
				m.keys.remember(q, op, fx)
			}
		}
	}
	if refused {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: Full, N: kept})
		m.sessions.rememberRefusal(ordinal)
	} else if hasProducer && m.puts > putsBefore {
		m.producers.remember(op, m.current.now)
	}
}

// put adds a message with the given delivery count to a queue. The special count droppedCount means that a full
// queue has refused the message, and keeps it only to dead-letter it. Such a message is never delayed.
func (m *Machine) put(q *queueState, op *Op, deliveries uint64, fx *Effects) {
	m.puts++
	if q.stream != nil {
		m.streams.put(q, op, fx)
		return
	}
	fx.Enqueued = true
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
	// The field place packs the entry's index with a delivery count of 16 bits.
	q.putRecord(id, record{place: m.current.index<<16 | deliveries, offset: op.Offset, size: op.Size})
	q.bytes += uint64(op.Size)
	// The content stays in the log entry, so the message counts as a reference to that entry.
	m.entries.retainCurrent()
	m.current.touch(q, fx)
	if q.settings.LimitsBytes {
		q.addBodySize(id, m.current.bodySizeOf(op))
	}
	// GroupHeader is set if the queue is ordered by key.
	if q.settings.GroupHeader != "" {
		q.setOrderKey(id, m.current.orderKeyOf(q, op))
	}
	if deliveries == droppedCount {
		q.dropped = true
		// The message counts as unacked, so that it doesn't count towards the queue's length limit.
		q.unacked = q.unacked.plus(1, int64(q.bodySizeOf(id)))
		fx.Overflowed = append(fx.Overflowed, OverflowedMessage{q.id, entry.MessageID(id)})
	} else if q.settings.Deduplication.whileQueued() {
		// Publishes with the same deduplication key are ignored for as long as this message is in the queue.
		m.keys.hold(q, id, op)
	}
	// The queue has a message TTL, or the message has an expiration of its own.
	if q.settings.Expires || op.Kind == EnqueueExpiring {
		m.entries.setExpiry(q, id, op, fx)
	}
	if op.Restored.present && op.Restored.retry != (RetryState{}) {
		m.retrier.applyRetried(q, id, op.Restored.retry, fx)
	}
}
