package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// An ack or a rejection is late if the leader has taken its message back, because the consumer's broker was
// paused or cut off. It still counts, since the client has done the work and may get a promise. The message may
// have followed its queue to another group by then. It has the same id there, because a sealed queue delivers
// nothing to clients: see AppendSeal.

// AppendSettleRelocated appends a Settle for messages that a former group of the queue has delivered. The op also
// turns those away that are still on their way to this group. Brokers understand it from format level 6 on.
func AppendSettleRelocated(dst []byte, q entry.QueueID, ranges []entry.Range) []byte {
	return appendRanges(appendOp(dst, SettleRelocated, q), ranges)
}

// countAsArrived makes Machine.enqueueRelocated ignore the messages.
func (q *queueState) countAsArrived(ranges []entry.Range) {
	if q.arrival == nil {
		return
	}
	for _, r := range ranges {
		r.Last = min(r.Last, q.arrival.limits[q.rankOf(uint64(r.First))])
		if r.First <= r.Last {
			q.arrival.arrivedIDs.AddRange(r)
		}
	}
}

// RejectLate is like Reject, whoever holds the messages now. It returns those that the caller must dead-letter.
//
// A message may be on its way out for another reason, and may still come back or arrive in another group. If
// any is, undecided is true, and the caller must repeat the call after later entries.
func (d *Dispatcher) RejectLate(q entry.QueueID, ranges []entry.Range) (taken []entry.Range, undecided bool) {
	dq := d.open(q)
	if dq == nil {
		return nil, false
	}
	for _, in := range ranges {
		dq.state.messages.each(uint64(in.First), func(id uint64, r record) bool {
			if id > uint64(in.Last) {
				return false
			}
			switch owner, _ := dq.owners.get(id); {
			case r.deliveries() == droppedCount, isDying(owner):
			case isSettling(owner), dq.state.departed && owner < firstSlot: // The next group may have a copy: see AppendDepart.
				undecided = true
			default:
				d.owners.seize(dq, id, owner)
				taken = entry.AppendID(taken, entry.MessageID(id))
			}
			return true
		})
	}
	d.scheduler.retryAwaiting(dq)
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
	return taken, undecided
}

func isDying(owner uint32) bool {
	return settlingAs(figures.Rejected) <= owner && owner <= settlingAs(figures.OverDeliveryLimit)
}

// seize takes a message from its owner, as a rejected one.
func (ow *ownership) seize(dq *dispatchQueue, id uint64, owner uint32) {
	if owner >= firstSlot { // As in takeFrom, the consumer keeps the message's key.
		dq.owners.put(id, settlingAs(figures.Rejected))
		ow.release(owner)
		return
	}
	if owner == pausing {
		dq.paused--
	}
	dq.requeued.delete(id)
	ow.set(dq, id, settlingAs(figures.Rejected))
}
