package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// An ack or a rejection is late if the leader has taken its message back, because the consumer's broker was
// paused or cut off. The ack or rejection still counts, because the client has processed the message, and may be
// told that its request has succeeded.
//
// A late ack needs no special step, because the op Settle removes a message whatever its owner is. A late rejection
// must first take the message from its owner, so that it can be dead-lettered: see RejectLate.

// RejectLate applies a late rejection: it puts the messages in the state "settling", even if they are ready or
// another channel holds them now. It returns the messages that the caller must dead-letter. It skips the messages that
// are gone, dropped or already dying.
//
// A message is undecided while it is settling for another reason, such as a move, or while a relocation may be copying
// it. If any message is undecided, the caller must repeat the call after later entries.
func (d *Dispatcher) RejectLate(q entry.QueueID, ranges []entry.Range) (taken []entry.Range, undecided bool) {
	dq := d.open(q)
	if dq == nil {
		return nil, false
	}
	for _, in := range ranges {
		dq.state.messages.eachIn(uint64(in.First), uint64(in.Last), func(id uint64, r record) {
			owner, _ := dq.owners.get(id)
			switch dq.judgeLateRejection(r, owner) {
			case lateUndecided:
				undecided = true
			case lateTaken:
				d.owners.seize(dq, id, owner)
				taken = entry.AppendID(taken, entry.MessageID(id))
			}
		})
	}
	d.firstReadyChanged(dq)
	return taken, undecided
}

// lateVerdict says how a late rejection treats a message.
type lateVerdict uint8

const (
	lateSkipped lateVerdict = iota
	lateUndecided
	lateTaken
)

// judgeLateRejection returns the verdict for a message with the given owner, which is noOwner for a ready message.
func (dq *dispatchQueue) judgeLateRejection(r record, owner uint32) lateVerdict {
	switch {
	case r.deliveries() == droppedCount, isDying(owner): // The rejection has nothing to add.
		return lateSkipped
	case isSettling(owner): // That removal may be undone, as when a move fails.
		return lateUndecided
	case owner >= firstSlot: // A consumer holds the message.
		return lateTaken
	case dq.state.departed: // The relocation may have copied the message to the next group.
		return lateUndecided
	default: // The message is ready, requeuing or pausing.
		return lateTaken
	}
}

// isDying reports whether a message with this owner is already settling for a cause of dead-lettering: it was
// rejected, has expired, or has exceeded the length limit or the delivery limit. These four reasons have
// consecutive values.
func isDying(owner uint32) bool {
	return settlingAs(figures.Rejected) <= owner && owner <= settlingAs(figures.OverDeliveryLimit)
}

// seize takes a message from its owner, and marks it as settling because of a rejection.
func (ow *ownership) seize(dq *dispatchQueue, id uint64, owner uint32) {
	if owner >= firstSlot {
		// In a queue that is ordered by key, the consumer must keep the message's key until the message is gone.
		// ow.set would free the key, so write the owner directly.
		dq.owners.put(id, settlingAs(figures.Rejected))
		ow.release(owner) // The message no longer counts towards the consumer's prefetch.
		return
	}
	if owner == pausing {
		dq.paused--
	}
	dq.requeued.delete(id)
	ow.set(dq, id, settlingAs(figures.Rejected))
}
