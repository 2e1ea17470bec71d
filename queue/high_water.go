package queue

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The high-water mark is the highest id that a queue may deliver. Raising the mark takes a commit to
// the log. So that deliveries don't wait for that commit, the mark runs ahead of them by a margin.
// The ideal margin is the number of messages delivered during one commit. A smaller margin stalls
// deliveries. With a larger margin, more messages are needlessly flagged as redelivered after a
// broker is lost. So the margin starts small and doubles whenever a delivery has to wait.
//
// The mark is raised as soon as a consumer attaches, so messages that are published later rarely
// wait. If the queue already has a backlog, the first delivery waits.
const (
	minMargin = 64
	maxMargin = 4096
	// rarelyRaised is the time between two Reserve ops at which WidenMargins leaves a margin alone.
	rarelyRaised = 250 * time.Millisecond
)

// WidenMargins doubles the margins of the marks that must be raised again soon after the last time. Call
// it before AppendReserves if the Reserve ops delay an entry that would not otherwise wait for the disk.
func (d *Dispatcher) WidenMargins() {
	for _, s := range d.lowLevels {
		if l := s.level; d.now-l.raisedAt < int64(rarelyRaised) {
			l.margin = min(2*l.margin, maxMargin)
		}
	}
}

// AppendReserves appends a Reserve op for each queue whose deliveries approach its high-water mark.
// The caller adds the ops to its next proposal, in a submission with session 0. If NeedsReserve is
// true, the caller proposes them at once.
func (d *Dispatcher) AppendReserves(dst []byte) []byte {
	for _, s := range d.lowLevels {
		l := s.level
		l.low = false
		if upto := s.queue.assignedUpTo(l) + l.margin; upto > l.reserved {
			l.reserved, l.raisedAt = upto, d.now
			dst = AppendReserve(dst, s.queue.state.id, entry.MessageID(upto))
		}
	}
	clear(d.lowLevels)
	d.lowLevels, d.needsReserve = d.lowLevels[:0], false
	return dst
}

// NeedsReserve reports whether ready messages are waiting for the ops that AppendReserves appends.
func (d *Dispatcher) NeedsReserve() bool { return d.needsReserve }

// AwaitsReserve reports whether a consumer could take a message, but its queue's next one waits for a higher mark.
func (d *Dispatcher) AwaitsReserve(id ConsumerID) bool {
	c := d.consumers[id]
	return c != nil && c.canReceive() && c.queue.awaitsReserve
}

// mayDeliver reports whether a message is at or below the high-water mark and is not withheld for a
// relocation. If the result is false, the queue's ready messages wait, either for a higher mark or for
// older messages to arrive from the queue's former group.
func (d *Dispatcher) mayDeliver(dq *dispatchQueue, l *dispatchLevel, id uint64) bool {
	if dq.state.withheld(id) {
		return false // The message is withheld until the op Arrived is applied.
	}
	if id <= uint64(l.ids.HighWater) {
		return true
	}
	d.awaitReserve(dq, l, id)
	return false
}

// awaitReserve records that a message waits for a higher mark.
func (d *Dispatcher) awaitReserve(dq *dispatchQueue, l *dispatchLevel, id uint64) {
	dq.awaitsReserve = true
	if l.grownAt != l.reserved {
		l.grownAt, l.margin = l.reserved, min(2*l.margin, maxMargin)
	}
	if id > l.reserved {
		d.needsReserve = true
		d.checkReserve(dq, l, id)
	}
}

// retryAwaiting reschedules a queue that waits for a higher mark, because its next message may have
// changed. A message of another priority may not have to wait.
func (d *Dispatcher) retryAwaiting(dq *dispatchQueue) {
	if dq.awaitsReserve {
		dq.awaitsReserve = false
		d.schedule(dq)
	}
}

// checkReserve adds a priority level to the list for AppendReserves, once the given message id is
// within half a margin of the level's mark.
func (d *Dispatcher) checkReserve(dq *dispatchQueue, l *dispatchLevel, id uint64) {
	if !l.low && id+l.margin/2 > l.reserved {
		l.low = true
		d.lowLevels = append(d.lowLevels, lowLevel{dq, l})
	}
}

// assignedUpTo returns the id up to which all messages of a priority level were given to consumers or
// removed.
func (dq *dispatchQueue) assignedUpTo(l *dispatchLevel) uint64 {
	reached := uint64(l.ids.Last)
	if id, _, ok := dq.state.messages.next(l.cursor); ok {
		reached = min(reached, id-1)
	}
	return max(reached, l.delivered)
}

// lowLevel is a priority level whose deliveries come near its high-water mark.
type lowLevel struct {
	queue *dispatchQueue
	level *dispatchLevel
}
