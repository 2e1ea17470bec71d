package queue

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file is the leader's part of queue length limits. If a drop-head queue is too long, the leader removes messages
// from its head.
//
// In the other overflow modes, the state machine decides whether to refuse a publish. It doesn't count the unacked
// messages towards the limit. It also ignores as many ready messages as the consumers could receive at once (their
// capacity). Only the leader knows these two numbers, so it reports them in the log.

// openLimited returns the dispatcher's state for a queue, and creates that state if needed. It returns nil unless
// the queue has a length limit. Such a queue needs its dispatcher state early, because it can exceed the limit
// before its first consumer arrives.
func (d *Dispatcher) openLimited(q entry.QueueID) *dispatchQueue {
	if s := d.machine.queues.find(q); s != nil && s.settings.limited() {
		return d.open(q)
	}
	return nil
}

// unackedReports owns the unacked bytes of the queues with a length limit, and lists the queues that must report
// their unacked messages to the log.
type unackedReports struct {
	changed []*dispatchQueue // the queues whose last report may be out of date; see AppendUnackedReports
}

// addBytes adds a message's body size to the unacked bytes. It is called when a message in a
// queue of limited length gets an owner, that is, when it stops being ready. The table unackedSizes stores each
// size plus 1, because a table can't store 0.
func (ur *unackedReports) addBytes(dq *dispatchQueue, id uint64) {
	ur.noteChange(dq)
	if !dq.state.settings.LimitsBytes {
		return
	}
	size := dq.state.bodySizeOf(id)
	// A message that only changes its owner is already counted.
	if before, ok := dq.unackedSizes.get(id); ok {
		dq.unackedBytes -= uint64(before - 1)
	}
	dq.unackedSizes.put(id, size+1)
	dq.unackedBytes += uint64(size)
}

// subtractBytes is the opposite of unackedReports.addBytes: the message has no owner any
// more.
func (ur *unackedReports) subtractBytes(dq *dispatchQueue, id uint64) {
	if !dq.state.settings.limited() {
		return
	}
	ur.noteChange(dq)
	if size, ok := dq.unackedSizes.get(id); ok {
		dq.unackedSizes.delete(id)
		dq.unackedBytes -= uint64(size - 1)
	}
}

// tooLong reports whether the ready messages exceed the queue's limits.
func (dq *dispatchQueue) tooLong() bool {
	room := dq.extraRoom()
	counted := totals{dq.ready(), dq.state.bodyBytes - dq.unackedBytes}.minus(room.messages, room.bytes)
	return dq.state.raised.exceededBy(&dq.state.settings, counted)
}

// checkLength adds a drop-head queue to the list for dropHeads, if the queue is too long.
func (rm *remover) checkLength(dq *dispatchQueue) {
	if dq.state.settings.DropsHead() && !dq.overLength && dq.tooLong() {
		dq.overLength = true
		rm.overLength = append(rm.overLength, dq)
	}
}

// dropHeads removes excess messages from the head of queues that are too long. It skips a queue whose deliveries
// wait only for a higher high-water mark, because a consumer is about to take the messages at its head. One call
// removes at most maxRemovals messages, so that it can't stall the group.
func (rm *remover) dropHeads() {
	kept := rm.overLength[:0]
	left := maxRemovals
	for _, dq := range rm.overLength {
		waits := dq.awaitsReserve && dq.nextConsumer() != nil
		for left > 0 && !waits && dq.tooLong() {
			id, _, ok := dq.peek()
			// mayDie is false while a relocation of the queue forbids the removal.
			if !ok || !dq.state.mayDie(id) {
				break
			}
			rm.remove(dq, id, MaxLength)
			left--
		}
		// The queue stays listed for the next call if it had to wait, or if this call has used up its removals.
		dq.overLength = dq.tooLong() && (waits || left == 0)
		if dq.overLength {
			kept = append(kept, dq)
		} else if dq.state.expires() {
			// The removals may have put another message at the head, with another expiry time.
			rm.scheduleExpiry(dq)
		}
	}
	clear(rm.overLength[len(kept):])
	rm.overLength = kept
}

// removeOverflowed removes the messages that a full queue refused but kept for dead-lettering.
func (d *Dispatcher) removeOverflowed(fx *Effects) {
	for _, overflowed := range fx.Overflowed {
		dq, id := d.open(overflowed.Queue), uint64(overflowed.Message)
		if dq == nil {
			continue
		}
		if r, ok := dq.state.messages.get(id); !ok || r.deliveries() != droppedCount {
			continue // The same entry purged the message, or deleted and recreated its queue.
		}
		d.owners.set(dq, id, settlingAs(figures.OverLengthLimit))
		d.remover.noteRemovable(dq, id, MaxLength)
	}
}

// noteChange is called when a queue's unacked messages or its consumers' capacity may have changed. If the queue
// refuses publishes when it is full, noteChange adds it to the list for AppendUnackedReports.
func (ur *unackedReports) noteChange(dq *dispatchQueue) {
	if !dq.unackedChanged && dq.state.settings.Refuses() {
		dq.unackedChanged = true
		ur.changed = append(ur.changed, dq)
	}
}

// AppendUnackedReports appends a ReportUnacked op for each queue whose overflow mode refuses publishes,
// if the queue's unacked count or its consumers' capacity differs from the value in the log. A report
// is not worth an entry of its own, so the caller adds the reports to a batch, ahead of the publishes.
// The caller must propose the reports unless this broker stops leading. The cost is O(consumers) per
// such queue.
func (d *Dispatcher) AppendUnackedReports(dst []byte) []byte { return d.reports.append(dst, d.queues) }

func (ur *unackedReports) append(dst []byte, queues map[entry.QueueID]*dispatchQueue) []byte {
	for _, dq := range ur.changed {
		dq.unackedChanged = false
		if queues[dq.state.id] != dq {
			continue // The queue was deleted.
		}
		// "known" is the machine's totals plus the reports that are proposed but not applied yet (dq.proposed).
		// "actual" covers all messages that have an owner, that is, all that are not ready, and the extra room.
		known := totals{dq.state.unacked.messages + dq.proposed.messages, dq.state.unacked.bytes + dq.proposed.bytes}
		room := dq.extraRoom()
		actual := totals{uint64(dq.owners.live) + room.messages, dq.unackedBytes + room.bytes}
		// A report holds the difference. A negative one wraps around, and the conversion to int64 restores it.
		messages, bytes := actual.messages-known.messages, actual.bytes-known.bytes
		capacity := dq.capacity()
		if messages == 0 && bytes == 0 && capacity == dq.proposedCapacity {
			continue
		}
		dq.proposed.messages += messages
		dq.proposed.bytes += bytes
		dq.proposedCapacity = capacity
		dst = appendReportUnacked(dst, dq.state.id, int64(messages), int64(bytes), capacity)
	}
	clear(ur.changed)
	ur.changed = ur.changed[:0]
	return dst
}

// reportsApplied subtracts the reports that an entry has applied from dispatchQueue.proposed. The machine's own totals
// include those reports from then on, so they would otherwise count twice.
func (d *Dispatcher) reportsApplied(fx *Effects) {
	for _, a := range fx.Unacked {
		if dq := d.find(a.Queue); dq != nil {
			dq.proposed = totals{dq.proposed.messages - uint64(a.Messages), dq.proposed.bytes - uint64(a.Bytes)}
		}
	}
}

// capacity returns how many messages the consumers could receive now.
func (dq *dispatchQueue) capacity() (capacity uint64) {
	// Order by key, or the memory limit of pending_limit.go, can keep ready messages from consumers that could receive
	// more. New messages may then have to wait too, and must count towards the length limit. So the capacity is 0.
	if (dq.order != nil || dq.atLimit) && dq.ready() > 0 {
		return 0
	}
	if dq.state.settings.Paused {
		return 0
	}
	for _, c := range dq.consumers {
		if c.canReceive() {
			capacity += uint64(c.capacity())
		}
	}
	return min(capacity, math.MaxUint32)
}

// capacity returns how many messages c could receive if its channel's other consumers received
// none. REQUIRES: canReceive.
func (c *consumer) capacity() uint32 {
	n := uint32(math.MaxUint32)
	if c.channel.full() {
		return 0
	}
	if c.MaxUnwritten > 0 {
		n = min(n, c.MaxUnwritten-c.unwritten)
	}
	if c.NoAck {
		return n
	}
	if c.Prefetch > 0 {
		n = min(n, c.Prefetch-c.unacked)
	}
	if ch := c.channel; ch.prefetch > 0 {
		n = min(n, ch.prefetch-min(ch.unacked, ch.prefetch))
	}
	return n
}
