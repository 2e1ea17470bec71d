package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file is the replicated part of queue length limits: it decides whether a full queue refuses a publish.
// max_length.go has the leader's part, and "Queues of limited length" in doc.go explains both.

// Overflow selects how a queue handles messages beyond its length limit (x-overflow).
type Overflow uint8

// The overflow modes. Only ready messages count towards a length limit.
const (
	DropHead         Overflow = iota // the oldest messages leave the queue
	RejectPublish                    // new messages are refused
	RejectPublishDLX                 // new messages are refused, and dead-lettered
)

// droppedCount is the delivery count that marks a message as dropped: no leader may deliver it.
// A Drop op sets this count, and so does an enqueue to a full queue with RejectPublishDLX.
const droppedCount = maxDeliveries

// limited reports whether the length of the queue is limited.
func (s *Settings) limited() bool { return s.LimitsLength || s.LimitsBytes }

// Refuses reports whether publishes to the queue may be refused.
func (s *Settings) Refuses() bool { return s.limited() && s.Overflow != DropHead }

// DropsHead reports whether the oldest messages leave the queue when it is too long.
func (s *Settings) DropsHead() bool { return s.limited() && s.Overflow == DropHead }

// dropsMessages reports whether the queue may contain messages that are marked as dropped.
func (s *Settings) dropsMessages() bool { return s.limited() && s.Overflow != RejectPublish }

// exceededBy reports whether this many ready messages or bytes exceed the queue's limits.
func (s *Settings) exceededBy(messages, bytes uint64) bool {
	return (s.LimitsLength && messages > s.MaxLength) || (s.LimitsBytes && bytes > s.MaxBytes)
}

// totals are a number of messages and the bytes of their bodies.
type totals struct{ messages, bytes uint64 }

// minus returns the totals less the given amounts. Neither total goes below 0.
func (l totals) minus(messages, bytes uint64) totals {
	return totals{l.messages - min(messages, l.messages), l.bytes - min(bytes, l.bytes)}
}

// plus returns the totals with the given signed amounts added. Neither total goes below 0.
func (l totals) plus(messages, bytes int64) totals {
	if messages < 0 {
		l = l.minus(uint64(-messages), 0)
		messages = 0
	}
	if bytes < 0 {
		l = l.minus(0, uint64(-bytes))
		bytes = 0
	}
	return totals{l.messages + uint64(messages), l.bytes + uint64(bytes)}
}

// bodySize returns the size that counts towards a byte limit: the body only, as in RabbitMQ. If the
// content can't be parsed, all its bytes count.
func bodySize(content []byte) uint32 {
	c, err := entry.ParseContent(content)
	if err != nil {
		return uint32(len(content))
	}
	return uint32(len(c.Body))
}

// addBodySize records the body size of a newly enqueued message. It stores the size plus 1, because a table can't
// store 0.
func (q *queueState) addBodySize(id uint64, size uint32) {
	if q.bodySizes == nil {
		q.bodySizes = &table[uint32]{pool: &q.pools.counts}
	}
	q.bodySizes.put(id, size+1)
	q.bodyBytes += uint64(size)
}

// bodySizeOf returns a message's body size, or 0 if the queue has no byte limit.
func (q *queueState) bodySizeOf(id uint64) uint32 {
	if q.bodySizes == nil {
		return 0
	}
	size, _ := q.bodySizes.get(id)
	return max(size, 1) - 1
}

// removeBodySizes forgets the body sizes of the messages in an inclusive range of ids.
func (q *queueState) removeBodySizes(first, last uint64) {
	if q.bodySizes != nil && q.bodySizes.live > 0 {
		q.bodySizes.deleteRange(first, last, func(_ uint64, size uint32) { q.bodyBytes -= uint64(size - 1) })
	}
}

// full reports whether the queue refuses a message with the given body size. The rule is the same
// as in RabbitMQ's classic queues. REQUIRES: settings.Refuses().
//
// The ready messages are all messages minus the unacked ones (q.unacked). q.capacity is how many more messages the
// consumers could receive, as the leader last reported it. The ready messages that fit into that capacity are about to
// be delivered, so they don't count towards the limit. Those messages are assumed to be of average size.
//
// Delayed messages count as ready, because the queue can't refuse them when they are due.
func (q *queueState) full(size uint32) bool {
	ready := totals{uint64(q.messages.live), q.bodyBytes}.minus(q.unacked.messages, q.unacked.bytes)
	delayed := q.delayedTotals()
	// The consumers can take all ready messages and the new one, so nothing will wait.
	if ready.messages < q.capacity && delayed.messages == 0 {
		return false
	}
	if taken := min(q.capacity, ready.messages); taken > 0 {
		ready = ready.minus(taken, ready.bytes/ready.messages*taken)
	}
	return q.settings.exceededBy(ready.messages+delayed.messages+1, ready.bytes+delayed.bytes+uint64(size))
}

// subtractUnacked removes settled or requeued messages from the unacked totals. Deliveries are not in the log, so the
// machine learns of them only from the leader's reports. But it sees the ops that end a delivery, so it subtracts those
// messages without a report.
func (q *queueState) subtractUnacked(messages, bytes uint64) {
	q.unacked = q.unacked.minus(messages, bytes)
}

// requeue applies a Requeue to the messages of a range: it raises their delivery counts. If the queue refuses
// publishes when it is full, requeue also subtracts the messages from its unacked totals. A dropped message stays
// in those totals, because it never becomes ready.
func (q *queueState) requeue(r entry.Range) {
	if !q.settings.Refuses() {
		q.updateRecords(r, countDelivery)
		return
	}
	q.updateRecords(r, func(id uint64, one *record) bool {
		if one.deliveries() != droppedCount {
			q.subtractUnacked(1, uint64(q.bodySizeOf(id)))
		}
		return countDelivery(id, one)
	})
}

// drop applies a Drop to the messages of a range.
func (q *queueState) drop(r entry.Range) {
	q.dropped = true
	// A dropped message's deduplication key must not keep new messages out.
	q.freeKeys(r)
	q.updateRecords(r, func(_ uint64, one *record) bool {
		// The low bits of this field hold the delivery count, and droppedCount sets them all.
		one.place |= droppedCount
		return true
	})
}

// overflow handles a message for a full queue. It reports whether the queue keeps the message for dead-lettering.
func (e *enqueuer) overflow(q *queueState, op *Op, fx *Effects) (kept bool) {
	if op.limitRule == RefuseIfFull {
		e.current.noteRefusing(q)
	}
	if q.settings.Overflow != RejectPublishDLX || op.limitRule == RefuseIfFull {
		fx.noteRemoved(q.id, figures.Refused, 1)
		fx.Losses.turnedAway(e.current.index, q.id, op, figures.Refused)
		return false
	}
	e.put(q, op, droppedCount, fx)
	return true
}

// refuses reports whether any target queue of an enqueue refuses the message. A full queue doesn't refuse a publish
// that it would ignore as a duplicate.
func (e *enqueuer) refuses(op *Op) bool {
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		if q == nil || !e.current.findsFull(q, op) {
			continue
		}
		// A duplicate is recognized by its deduplication key, by the queue's record of tracked publishes, or by its
		// producer's sequence number.
		if !e.keys.isDuplicate(q, op) && !q.hasTracked(op) && !e.producers.hasPublish(q, op) {
			return true
		}
	}
	return false
}

// appendReportUnacked appends an op that reports how a queue's unacked messages and body bytes have
// changed since the leader's last report. The op also holds the capacity: how many more messages
// the consumers could receive. Queues that refuse publishes need these numbers to count their ready
// messages.
func appendReportUnacked(dst []byte, q entry.QueueID, messages, bytes int64, capacity uint64) []byte {
	dst = binary.AppendVarint(appendOp(dst, ReportUnacked, q), messages)
	return binary.AppendUvarint(binary.AppendVarint(dst, bytes), capacity)
}

// decodeZigzag decodes a signed number from the zigzag encoding that binary.AppendVarint uses.
func decodeZigzag(n uint64) int64 { return int64(n>>1) ^ -int64(n&1) }
