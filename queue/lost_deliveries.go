package queue

// Recovered ends a new leader's recovery. The leader calls it once, in one of two cases:
//   - All recipients (gateways that may hold deliveries) have reported their unacked messages, and
//     their Settle ops are applied or were passed to Resubmitted.
//   - Some recipient has not reported, and the leader has proposed a MarkRedelivered op.
//
// After recovery, a ready message may have a lower id than a delivered message. Here is an example
// with two consumers, A and B:
//
//  1. The old leader sends message 1 to A and message 2 to B. Then that leader fails.
//  2. Message 1 never arrives. B has message 2.
//  3. Under the new leader, message 1 is ready again. B may get it, although B already has message 2.
//
// So message 1 is marked as redelivered, like every out-of-order delivery. To keep the order instead,
// a leader would have to send B nothing until A has received all earlier messages.
//
// Recovered marks each ready message that has a lower id than a delivered one. Requeued messages count as delivered. It
// checks each priority separately, since a message of a higher priority may simply have been published later. The mark
// spares messages with an order key. Different keys may overtake each other anyway, and the unacked messages of one key
// all go to one consumer.
//
// The cost is O(queues + unacked messages + messages below the high-water marks / 256), plus O(1)
// for each message between the highest settled or unacked id and the high-water mark.
func (d *Dispatcher) Recovered() {
	// Until here, each queue's single active consumer was chosen provisionally, because consumers reattach to a new
	// leader in any order. The end of recovery makes those choices final: see single.go.
	d.single.confirm(d.queues)
	for id, s := range d.machine.queues.byID {
		if s.messages.live == 0 {
			continue
		}
		s.eachLevel(func(l *Level, base uint64) {
			highest := highestDelivered(s, d.find(id), l)
			if first, _, ok := s.messages.next(base); ok && first <= highest {
				d.open(id).levelOf(first).redeliverUpTo = highest
			}
		})
	}
}

// highestDelivered returns the highest id of a level that may have been delivered. Its message is gone, is not
// ready, or was requeued. dq is nil if the dispatcher has no state for the queue.
func highestDelivered(q *queueState, dq *dispatchQueue, l *Level) uint64 {
	upto := min(uint64(l.HighWater), uint64(l.Last))
	highest := q.messages.highestGap(upto)
	if dq != nil {
		dq.owners.each(highest+1, func(id uint64, _ uint32) bool {
			if id > upto {
				return false
			}
			highest = id
			return true
		})
	}
	q.messages.each(highest+1, func(id uint64, r record) bool {
		if id > upto {
			return false
		}
		if wasRequeued(q, id, r) {
			highest = id
		}
		return true
	})
	return highest
}

// wasRequeued reports whether a message has returned to its queue, and is not marked as dropped. Some requeues raise
// no delivery count, but only the count of all returns (acquired).
func wasRequeued(q *queueState, id uint64, r record) bool {
	return r.deliveries() != droppedCount && (r.deliveries() > 0 || q.acquired(id) > 0)
}
