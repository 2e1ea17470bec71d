package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file lets operators list, cancel and release messages that wait for a time: those that were published with a
// delay, and those that pause before a retry. Cancelling removes a message, and releasing makes it ready at once.

// BrowseDelayed calls fn for a queue's paused messages and then for its delayed messages, until fn returns false. It
// starts at the id "from". The ids ascend throughout, because delayed messages have the ids from FirstDelayed on, which
// lie above all others.
func (m *Machine) BrowseDelayed(id entry.QueueID, from entry.MessageID, fn func(Browsed) bool) {
	more := true
	if q := m.queues.find(id); q != nil && q.retries != nil {
		q.retries.ends.each(uint64(from), func(id uint64, end int64) bool {
			r, _ := q.messages.get(id)
			more = fn(Browsed{
				Message: r.message(id), Redelivered: true, EnqueuedAt: m.entries.readySince(q, r.message(id)),
				Due: end, Annotations: q.annotationsOf(id),
			})
			return more
		})
	}
	if more {
		m.eachDelayed(id, from, func(one DelayedMessage) bool {
			return fn(Browsed{Message: one.Message, EnqueuedAt: m.EnqueuedAt(one.Message), Due: one.Due})
		})
	}
}

// LastDelayed returns the highest id that the queue has given to a delayed message, or FirstDelayed-1.
// BrowseDelayed reports no higher id now, and later delayed messages get higher ids.
func (m *Machine) LastDelayed(id entry.QueueID) entry.MessageID {
	if q := m.queues.find(id); q != nil && q.delayed != nil {
		return entry.MessageID(q.delayed.last)
	}
	return FirstDelayed - 1
}

// DelayEnd says how an op EndDelays ends the delay of its messages. The values are stored in the log.
type DelayEnd uint8

// The ways to end a delay. Brokers understand ReleaseIfRoom from format level 8 on.
const (
	ReleaseAll    DelayEnd = iota // make the messages ready in id order
	CancelAll                     // remove them
	ReleaseIfRoom                 // like ReleaseAll, but stop with the result Full before the queue would drop a message
)

// AppendEndDelays appends an op for the delayed and paused messages in the ranges. The op ignores all other
// messages, and its result has the number of the changed ones.
func AppendEndDelays(dst []byte, q entry.QueueID, how DelayEnd, ranges []entry.Range) []byte {
	return appendRanges(append(appendOp(dst, EndDelays, q), byte(how)), ranges)
}

// endDelays applies the op EndDelays.
func (m *Machine) endDelays(ordinal int, q *queueState, op *Op, fx *Effects) {
	// Refuse while the queue is leaving this group or still expects delayed messages, because its other group may
	// have a copy of a message. A queue that expects only ready messages doesn't refuse, although paused messages
	// travel with the ready ones. The op then changes the paused messages that have arrived, and ignores the others
	// like any unknown id.
	if !q.mayBecomeDue() {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: EndDelays, Code: Relocating})
		return
	}
	// Collect the ids first, because the tables must not change while they are browsed.
	ids := delayedIn(m, q.id, op.Ranges)
	result := OpResult{Op: ordinal, Kind: EndDelays}
	for _, id := range ids {
		if op.DelayEnd == ReleaseIfRoom && dropsForRelease(q, id) {
			result.Code = Full
			break
		}
		m.deleter.endDelay(q, id, op.DelayEnd == CancelAll, fx)
		result.N++
	}
	if op.DelayEnd == CancelAll {
		fx.noteRemoved(q.id, figures.Purged, result.N)
	}
	fx.ops = append(fx.ops, result)
	fx.DueChanged = append(fx.DueChanged, q.id)
	m.current.touch(q, fx)
}

// delayedIn returns the ids of a queue's delayed and paused messages in the ranges.
func delayedIn(m *Machine, q entry.QueueID, ranges []entry.Range) (ids []entry.MessageID) {
	for _, r := range ranges {
		m.BrowseDelayed(q, r.First, func(one Browsed) bool {
			if one.ID <= r.Last {
				ids = append(ids, one.ID)
			}
			return one.ID < r.Last
		})
	}
	return ids
}

// dropsForRelease reports whether the queue could drop a message if this delayed or paused one became ready. As in
// lacksRoom, the unacked messages count too. So do the bytes of all paused messages.
func dropsForRelease(q *queueState, id entry.MessageID) bool {
	if !q.settings.DropsHead() {
		return q.settings.ExpiresAtOnce()
	}
	after := totals{uint64(q.messages.live) + 1, q.bodyBytes}
	if q.retries != nil {
		after.messages -= uint64(q.retries.ends.live)
	}
	if id >= FirstDelayed {
		r, _ := q.delayed.messages.get(uint64(id))
		details, _ := q.delayed.details.get(uint64(id))
		after.bytes += uint64(details.bodySizeOr(r.size))
	}
	if hasUnmeasured(q) {
		after.bytes = contentBytes(q)
	}
	return q.settings.ExpiresAtOnce() || q.raised.exceededBy(&q.settings, after)
}

// endDelay cancels or releases one delayed or paused message.
func (d *deleter) endDelay(q *queueState, id entry.MessageID, cancel bool, fx *Effects) {
	switch {
	case cancel:
		fx.Losses.purging(q, entry.Range{First: id, Last: id}, Loss{Cancelled: true})
		d.remove(q, uint64(id), uint64(id), fx)
		// Tell the dispatcher that this one message is gone. The type Purged can only express "all ids up to one
		// id, except some ranges", so the exception covers all lower ids.
		fx.Purged = append(fx.Purged, Purged{q.id, id, fx.keep([]entry.Range{{Last: id - 1}})})
	case id >= FirstDelayed: // Release a message that was published with a delay.
		d.delays.makeDue(q, uint64(id), fx)
	default: // Release a message that pauses before a retry.
		q.endPause(uint64(id))
		fx.Unpaused = append(fx.Unpaused, Change{q.id, fx.keep([]entry.Range{{First: id, Last: id}})})
	}
}
