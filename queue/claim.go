package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file lets operators browse messages and take individual messages out of a queue.

// Browsed is a message reported by Browse.
type Browsed struct {
	Message
	Redelivered bool
	Unacked     bool  // a channel holds the message
	EnqueuedAt  int64 // when the message was enqueued, or when its delay ended, in Unix nanoseconds
	Due         int64 // set by Machine.BrowseDelayed: when the delay or the pause ends, in Unix nanoseconds
	Annotations entry.Annotations
}

// Browse calls fn for a queue's messages in id order, starting at the given id, until fn returns
// false. Browsing does not count as a delivery. Browse skips messages that are being settled, were
// dropped, or pause for a retry.
func (d *Dispatcher) Browse(q entry.QueueID, from entry.MessageID, fn func(Browsed) bool) {
	dq := d.open(q)
	if dq == nil {
		return
	}
	dq.state.messages.each(uint64(from), func(id uint64, r record) bool {
		// Each message that is not ready has a number called its owner. That number stands for a state, or, from
		// firstSlot on, for a consumer.
		owner, owned := dq.owners.get(id)
		if owned && (isSettling(owner) || owner == pausing) {
			return true
		}
		if r.deliveries() == droppedCount { // This special count marks a dropped message.
			return true
		}
		m, l := r.message(id), dq.levelOf(id)
		// In a queue with delayed retry, not every return raises the delivery count. acquired counts all returns.
		return fn(Browsed{
			Message: m, Unacked: owned && owner >= firstSlot, EnqueuedAt: d.machine.entries.readySince(dq.state, m),
			Redelivered: d.redelivered(dq, l, id, r) || dq.state.acquired(id) > 0, Annotations: dq.state.annotationsOf(id),
		})
	})
}

// Claim reserves the ready messages in the given ranges and returns them, so that the caller can move
// them elsewhere. The caller then either proposes a Settle op for them or calls Unclaim. Claimed
// messages are not delivered. REQUIRES: the ranges cover at most a few thousand messages.
func (d *Dispatcher) Claim(q entry.QueueID, ranges []entry.Range) (claimed []entry.Range) {
	// First finish the removals that an earlier leader has begun, so that those messages can't be claimed.
	d.removeInherited()
	dq := d.open(q)
	if dq == nil {
		return nil
	}
	for _, in := range ranges {
		dq.state.messages.each(uint64(in.First), func(id uint64, r record) bool {
			if id > uint64(in.Last) {
				return false
			}
			if _, owned := dq.owners.get(id); !owned && r.deliveries() != droppedCount {
				// The message stops being ready: it leaves the set of requeued messages, and gets the state
				// "settling".
				dq.requeued.delete(id)
				d.owners.set(dq, id, settlingAs(figures.Moved))
				claimed = entry.AppendID(claimed, entry.MessageID(id))
			}
			return true
		})
	}
	// The queue's first ready message may have changed. So dispatch again if the old one waited for the high-water
	// mark, and check when the new one expires.
	d.scheduler.retryAwaiting(dq)
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
	return claimed
}

// Unclaim makes claimed messages ready again. REQUIRES: no Settle was proposed for them.
func (d *Dispatcher) Unclaim(q entry.QueueID, ranges []entry.Range) {
	dq := d.find(q)
	if dq == nil {
		return
	}
	// The log knows nothing of a claim, so no op is needed. makeReady takes only messages in the state "requeuing",
	// so they get that state first. Once they are ready, they count towards the length limit and can expire again.
	dq.requeueSettling(ranges)
	d.makeReady(dq, ranges)
	d.remover.checkLength(dq)
	d.scheduler.schedule(dq)
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
}
