package queue

import (
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// Cause is why a message leaves its queue though no consumer acked it.
type Cause uint8

// The causes. Their values are in the log: never change one.
const (
	Expired       Cause           = iota // its time to live is over
	DeliveryLimit                        // it was requeued more often than the queue allows
	MaxLength                            // the queue has more ready messages, or bytes, than it may
	Rejected                             // a consumer rejected it
	causeCount    = int(Rejected)        // the causes that Removable reports
)

// String is the cause's name.
func (c Cause) String() string {
	if c <= Rejected {
		return [...]string{"expired", "delivery-limit", "max-length", "rejected"}[c]
	}
	return "invalid"
}

// Removable calls fn with the messages that are to leave their queues for another cause than
// a consumer's ack, by queue and cause. They are settling from then on: the owner has them
// dead-lettered if the queue says so, and proposes their Settle. The ranges belong to fn,
// and come in any order.
//
// Call it after each dispatch, and regularly while nothing happens, since messages expire. A
// new leader calls it once RestoreUnacked was called for all that channels have. O(1) if
// nothing is to leave.
//
// Messages expire at the head of their queue, as in RabbitMQ's quorum queues. A message that
// expired behind one that has not stays in the queue, though nobody gets it. Delivered
// messages don't expire until they are requeued, nor do those that wait for a higher
// high-water mark.
func (d *Dispatcher) Removable(fn func(q entry.QueueID, why Cause, ranges []entry.Range)) {
	d.removeInherited()
	d.removeExpired()
	d.dropHeads()
	for _, dq := range d.removable {
		removable := dq.removable
		dq.removable, dq.hasRemovable = [causeCount][]entry.Range{}, false
		for why, ranges := range removable {
			if len(ranges) > 0 {
				fn(dq.state.id, Cause(why), ranges)
			}
		}
	}
	clear(d.removable)
	d.removable = d.removable[:0]
}

// noteRemovable has the next Removable report a message, which is settling.
func (d *Dispatcher) noteRemovable(dq *dispatchQueue, id uint64, why Cause) {
	if !dq.hasRemovable {
		dq.hasRemovable = true
		d.removable = append(d.removable, dq)
	}
	dq.removable[why] = entry.AppendID(dq.removable[why], entry.MessageID(id))
}

// removalCause reports whether a message has to leave whoever leads, and why: it was
// dropped, or requeued too often.
func (q *queueState) removalCause(r record) (why Cause, ok bool) {
	if r.deliveries() == droppedCount {
		return MaxLength, true
	}
	return DeliveryLimit, q.settings.LimitsDeliveries && r.deliveries() > q.settings.DeliveryLimit && !q.departed
}

// removeByCount removes the messages of a range that have a removalCause and no owner.
// O(messages of the range).
func (d *Dispatcher) removeByCount(dq *dispatchQueue, in entry.Range) {
	dq.state.messages.each(uint64(in.First), func(id uint64, r record) bool {
		if id > uint64(in.Last) {
			return false
		}
		why, ok := dq.state.removalCause(r)
		if _, owned := dq.owners.get(id); ok && !owned {
			dq.returned.delete(id)
			d.setOwner(dq, id, settling)
			d.noteRemovable(dq, id, why)
		}
		return true
	})
}

// openInherited opens the queues in which an earlier leader may have left removals
// unfinished. It goes by id, so that what follows is the same in each simulated run.
func (d *Dispatcher) openInherited() {
	var queues []entry.QueueID
	for id, q := range d.machine.queues {
		if q.expires() || q.settings.LimitsDeliveries || q.settings.limited() || q.dropped {
			queues = append(queues, id)
		}
	}
	slices.Sort(queues)
	for _, id := range queues {
		dq := d.open(id)
		d.noteUnackedChange(dq)
		d.checkLength(dq)
		if s := &dq.state.settings; s.LimitsDeliveries || s.dropsMessages() || dq.state.dropped {
			d.inherited = append(d.inherited, dq)
		}
		if dq.state.expires() {
			d.scheduleExpiry(dq)
		}
	}
}

// removeInherited finishes the removals of an earlier leader. It is called by the first
// dispatch, Get or Removable: by then all gateways have told what their channels have.
//
// O(messages) of queues with a delivery limit, and of those that may drop messages.
func (d *Dispatcher) removeInherited() {
	for _, dq := range d.inherited {
		if d.queues[dq.state.id] != dq {
			continue // It was deleted.
		}
		d.removeByCount(dq, entry.Range{First: 0, Last: math.MaxUint64})
		if dq.state.expires() {
			d.scheduleExpiry(dq)
		}
	}
	d.inherited = nil
}
