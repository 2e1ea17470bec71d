package queue

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Losses lists the messages that queues discard, so that traces can show their fate. A message is listed if it
// leaves its queue without being consumed or dead-lettered, or if the queue does not store it at all. Machine.Apply
// appends to the list, but the machine's state never depends on the list. A nil Losses lists nothing.
type Losses struct {
	// Leader is the leader's dispatcher. It knows why a message is settled, which the op Settle doesn't say: see
	// removed.go.
	Leader *Dispatcher
	// Room is the maximum length of List. Unlisted counts, by queue, the messages that did not fit. For a purge,
	// that count is an estimate and may be too high.
	Room     int
	List     []Loss
	Unlisted map[entry.QueueID]uint64
}

// Loss is one discarded message. Ref is the place of its content in the log. If it was the last message of that log
// entry, Effects.Released may list the entry. The caller must then read the content before it drops the entry.
type Loss struct {
	Queue     entry.QueueID
	Message   entry.MessageID // 0 if the queue has not stored it
	Ref       entry.Ref
	Why       figures.Removal
	WithQueue bool // it counts as purged, because its queue is deleted
	Cancelled bool // it counts as purged, because its delay is cancelled
}

func (l *Losses) add(loss Loss) {
	if len(l.List) < l.Room {
		l.List = append(l.List, loss)
		return
	}
	base.Put(&l.Unlisted, loss.Queue, l.Unlisted[loss.Queue]+1)
}

// turnedAway lists a publish that a queue does not store.
func (l *Losses) turnedAway(index uint64, q entry.QueueID, op *Op, why figures.Removal) {
	if l != nil {
		l.add(Loss{Queue: q, Ref: entry.Ref{Index: index, Offset: op.Offset, Size: op.Size}, Why: why})
	}
}

// repeated lists a publish that all its queues have got before.
func (l *Losses) repeated(index uint64, op *Op) {
	for i := range op.Queues() {
		l.turnedAway(index, op.QueueAt(i), op, figures.Duplicate)
	}
}

// settling lists the losses among the messages that a Settle op is about to remove.
func (l *Losses) settling(q *queueState, ranges []entry.Range) {
	if l == nil {
		return
	}
	dq := l.Leader.find(q.id)
	// If the dispatcher has no state for the queue, it has not discarded any of the queue's messages.
	if dq == nil {
		return
	}
	for _, in := range ranges {
		dq.owners.each(uint64(in.First), func(id uint64, owner uint32) bool {
			if id > uint64(in.Last) {
				return false
			}
			// The owner of a settling message encodes the reason. The two lowest reasons, Acked and
			// TakenWithoutAck, mean that it was consumed.
			if isSettling(owner) && owner > settlingAs(figures.TakenWithoutAck) {
				l.addUnlessDead(q, id, figures.Removal(owner-firstSettling))
			}
			return id < uint64(in.Last)
		})
	}
}

// addUnlessDead lists a message, unless the op Die has marked it for dead-lettering. Such a message is lost only if
// no queue takes its dead letter, and only the code that publishes the dead letter knows that.
func (l *Losses) addUnlessDead(q *queueState, id uint64, why figures.Removal) {
	if r, ok := q.messages.get(id); ok && (q.deaths == nil || q.deaths.lacks(id)) {
		l.add(Loss{Queue: q.id, Message: entry.MessageID(id), Ref: r.message(id).Ref, Why: why})
	}
}

// purging lists the messages of a range that is about to be removed, including the delayed ones. The argument
// "loss" supplies the fields WithQueue and Cancelled for each of them.
func (l *Losses) purging(q *queueState, in entry.Range, loss Loss) {
	if l == nil {
		return
	}
	loss.Queue, loss.Why = q.id, figures.Purged
	left := uint64(q.messages.live) // at most this many messages remain in the table that is being read
	add := func(id uint64, r record) bool {
		if id > uint64(in.Last) {
			return false
		}
		if len(l.List) >= l.Room { // Estimate the rest, because counting a long queue would stall the group.
			base.Put(&l.Unlisted, q.id, l.Unlisted[q.id]+min(uint64(in.Last)-id+1, left))
			return false
		}
		loss.Message, loss.Ref = entry.MessageID(id), r.message(id).Ref
		l.add(loss)
		left--
		return true
	}
	q.messages.each(uint64(in.First), add)
	if q.delayed != nil {
		left = uint64(q.delayed.messages.live)
		q.delayed.messages.each(uint64(in.First), func(id uint64, r delayedRecord) bool { return add(id, r.record) })
	}
}
