package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file enqueues messages that were in a queue before, and that bring their delivery state along. It serves
// backups, migrations from another broker, and relocations. A relocated queue's messages go on to arrival.go.

// restoredFields holds a message's delivery state from a backup, a migration or a relocation.
type restoredFields struct {
	present     bool // an op Restored or Relocated precedes the enqueue
	deliveries  uint64
	redelivered bool
	retry       RetryState
}

// AppendRestored appends a delivery count and a redelivered flag from a backup. They apply to the
// message that the caller enqueues next. Length limits refuse the message only under the rule
// RefuseIfFull, because it was in its queues before. The op needs format level 1 or higher.
//
// A message that is marked as dropped (Backlogged.Dropped) was only waiting to be dead-lettered. A RejectPublishDLX
// queue again holds it for that. A drop-head queue makes it ready.
func AppendRestored(dst []byte, of *Backlogged) []byte {
	// The special delivery count droppedCount marks a message as dropped.
	deliveries := uint64(of.Deliveries)
	if of.Dropped {
		deliveries = droppedCount
	}
	return varint.AppendFlags(binary.AppendUvarint(append(dst, byte(Restored)), deliveries), of.Redelivered)
}

// enqueueRestored puts a message from a backup, a migration or a relocation into its queues.
func (e *enqueuer) enqueueRestored(ordinal int, op *Op, fx *Effects) {
	// op.Former is the message's id in its queue's former group. It is 0 unless the queue was relocated.
	if op.Former > 0 {
		e.enqueueRelocated(op, fx)
		return
	}
	if e.refuseIfSealed(ordinal, op, fx) {
		return
	}
	// Report it if none of the target queues exists. Otherwise a migration would take the message for stored, and ack
	// it at the source broker.
	if e.queues.lacksAll(op) {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: NoQueue})
	}
	isRefused := false
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		if q == nil {
			continue
		}
		deliveries := op.Restored.deliveries
		// Only a queue with RejectPublishDLX keeps the mark "dropped". In any other queue, the message becomes ready.
		if deliveries == droppedCount && (!q.settings.limited() || q.settings.Overflow != RejectPublishDLX) {
			deliveries = 0
		}
		if op.limitRule == RefuseIfFull && deliveries != droppedCount && e.current.lacksRoom(q, op) {
			isRefused = true
			e.overflow(q, op, fx)
			continue
		}
		e.put(q, op, deliveries, fx)
		if op.Restored.redelivered && op.Delay.For == 0 {
			// A message has no redelivered flag of its own: all messages of a priority level up to the id RedeliverTo
			// count as redelivered. So raise that mark to this message. That also marks the level's earlier messages,
			// but a backup lists the redelivered messages first. So if the queue was empty before the restore, the mark
			// covers exactly those. A delayed message is in no level yet.
			l := q.levelForOp(op)
			l.RedeliverTo = max(l.RedeliverTo, l.Last)
		}
	}
	if isRefused {
		e.sessions.refuse(ordinal, op, Full, fx)
	}
}

// mayMeetLimit reports whether a length limit may refuse an enqueue.
func (o *Op) mayMeetLimit() bool { return !o.Restored.present || o.limitRule == RefuseIfFull }
