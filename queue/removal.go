package queue

import (
	"iter"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Cause is the reason why a message leaves its queue although no consumer acked it.
type Cause uint8

// The causes. Their values are stored in the log, so never change them.
const (
	Expired       Cause           = iota // its time to live has passed
	DeliveryLimit                        // it was requeued more often than the queue allows
	MaxLength                            // the queue exceeds its limit on ready messages or bytes
	Rejected                             // a consumer rejected it
	causeCount    = int(Rejected)        // the number of causes that Removable reports: all but Rejected
)

// String returns the cause's name.
func (c Cause) String() string {
	if c <= Rejected {
		return [...]string{"expired", "delivery-limit", "max-length", "rejected"}[c]
	}
	return "invalid"
}

// Removable calls fn, by queue and cause, with the messages that must be removed without a
// consumer's ack. From then on these messages are in the state "settling": still in their queue, but
// not ready for delivery. The caller must dead-letter them if the queue has a dead-letter exchange,
// and must propose a Settle op for them. fn may keep the ranges, which are unordered.
//
// Call Removable after each dispatch, and periodically while idle, since messages expire. A new
// leader must first restore all unacked messages with RestoreUnacked. Removable takes O(1) time if
// there is nothing to remove.
//
// Messages expire at the head of their queue, as in RabbitMQ's quorum queues. An expired message
// behind an unexpired one stays in the queue, but is never delivered. A message doesn't expire while
// it is unacked, or while its delivery waits for the high-water mark to rise.
func (d *Dispatcher) Removable(fn func(q entry.QueueID, why Cause, ranges []entry.Range)) {
	d.removeInherited()
	d.remover.collect(fn)
}

// remover owns the lists of messages that must leave without an ack: they have expired, were requeued too often, or
// exceed their queue's length. See also expiry_heap.go and max_length.go.
type remover struct {
	now     *int64       // the dispatcher's clock
	entries *liveEntries // knows when a message expires
	owners  *ownership

	expiries    expiryHeap
	newExpiring []*dispatchQueue // these queues have got expiring messages since the last call of collect
	overLength  []*dispatchQueue // these queues may have more ready messages than their limits allow
	removable   []*dispatchQueue // these queues have messages for the next call of collect
}

// collect finds the messages that must leave now, and passes them to fn, with those that were found since its last call.
func (rm *remover) collect(fn func(q entry.QueueID, why Cause, ranges []entry.Range)) {
	rm.removeExpired()
	rm.dropHeads()
	for _, dq := range rm.removable {
		removable := dq.removable
		dq.removable, dq.hasRemovable = [causeCount][]entry.Range{}, false
		for why, ranges := range removable {
			if len(ranges) > 0 {
				fn(dq.state.id, Cause(why), ranges)
			}
		}
	}
	clear(rm.removable)
	rm.removable = rm.removable[:0]
}

// noteRemovable adds a message in the state "settling" to the list for the next call of Removable.
func (rm *remover) noteRemovable(dq *dispatchQueue, id uint64, why Cause) {
	if !dq.hasRemovable {
		dq.hasRemovable = true
		rm.removable = append(rm.removable, dq)
	}
	dq.removable[why] = entry.AppendID(dq.removable[why], entry.MessageID(id))
}

// removalCause reports whether the replicated state requires the removal of a message, and why.
// A message must be removed if it was dropped for the length limit, or was requeued too often. A queue that is
// being copied to another group (departed) leaves the delivery limit to that group.
func (q *queueState) removalCause(r record) (why Cause, ok bool) {
	// This special delivery count marks a message as dropped.
	if r.deliveries() == droppedCount {
		return MaxLength, true
	}
	return DeliveryLimit, q.settings.LimitsDeliveries && r.deliveries() > q.settings.DeliveryLimit && !q.departed
}

// removeByDeliveryCount removes each ready message in the range whose delivery count requires it: see removalCause. The
// cost is linear in the number of messages in the range.
func (rm *remover) removeByDeliveryCount(dq *dispatchQueue, in entry.Range) {
	// Skip the search if even a message with the queue's highest delivery count could stay.
	mostDelivered := record{place: uint64(dq.state.mostDeliveries)} // The low bits of place are the delivery count.
	if _, mustLeave := dq.state.removalCause(mostDelivered); !mustLeave {
		return
	}
	dq.state.messages.eachIn(uint64(in.First), uint64(in.Last), func(id uint64, r record) {
		why, ok := dq.state.removalCause(r)
		if !ok {
			return
		}
		// A message without an owner is ready. Take it out of dq.requeued, the set of the messages that are ready
		// again, and give it the state "settling" as its owner.
		if _, owned := dq.owners.get(id); !owned {
			dq.requeued.delete(id)
			rm.owners.set(dq, id, settlingAs(why.Removal()))
			rm.noteRemovable(dq, id, why)
		}
	})
}

// openInherited prepares the queues that a new leader finds, or that another group has handed over. It sets the timers for delays, pauses and expired keys. It also
// creates the dispatcher's state for the queues that have paused messages, or in which an earlier leader may have
// left removals unfinished. It sorts those queues by id to keep simulations deterministic.
func (d *Dispatcher) openInherited(ids iter.Seq[entry.QueueID]) {
	var queues []entry.QueueID
	for id := range ids {
		q := d.machine.queues.find(id)
		if q == nil {
			continue
		}
		if q.delayed != nil || q.retries != nil {
			d.timers.scheduleDue(id)
		}
		if q.keys != nil {
			d.timers.scheduleSweep(id)
		}
		// An empty queue has nothing to remove, so skip it, unless it has a length limit. A limit that refuses
		// publishes ignores as many ready messages as the consumers could receive (their capacity). The log may still
		// hold the capacity of the earlier leader's consumers, so this leader must report its own: see max_length.go.
		if q.length() == 0 && !q.settings.limited() {
			continue
		}
		mayHaveRemovals := q.expires() || q.settings.LimitsDeliveries || q.settings.limited() || q.dropped
		if mayHaveRemovals || q.retries != nil {
			queues = append(queues, id)
		}
	}
	slices.Sort(queues)
	for _, id := range queues {
		dq := d.open(id)
		// A new dispatcher treats all messages as ready, so mark those that pause for a retry.
		d.owners.holdPaused(dq, entry.Range{First: 0, Last: math.MaxUint64})
		d.reports.noteChange(dq)
		d.remover.checkLength(dq)
		// The queue may hold messages that are above the delivery limit or marked as dropped. removeInherited will
		// search for them.
		if s := &dq.state.settings; s.LimitsDeliveries || s.dropsMessages() || dq.state.dropped {
			d.inherited = append(d.inherited, dq)
		}
		if dq.state.expires() {
			d.remover.scheduleExpiry(dq)
		}
	}
}

// removeInherited finishes the removals of an earlier leader. It removes only ready messages, so this leader must first
// know which messages the channels hold. That is why the first dispatch, Get or Removable calls it: by then the
// gateways have reported their unacked messages.
//
// It costs O(messages) for each queue that has had a dropped message, or a message above its delivery limit, since
// the queue was last empty.
func (d *Dispatcher) removeInherited() {
	for _, dq := range d.inherited {
		if d.queues[dq.state.id] != dq {
			continue // The queue was deleted.
		}
		d.remover.removeByDeliveryCount(dq, entry.Range{First: 0, Last: math.MaxUint64})
		if dq.state.expires() {
			d.remover.scheduleExpiry(dq)
		}
	}
	d.inherited = nil
}
