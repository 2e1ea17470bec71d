package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// In a queue with Settings.GroupHeader, each message may have a key: the value of the header with that name. The
// rules:
//
//  1. A consumer that gets a message becomes the holder of the message's key. It stays the holder
//     until each of the key's messages that it got has been returned or has left the queue. An ack
//     frees the key only when it is applied, since a message whose ack is lost is delivered again.
//  2. A key's messages go only to its holder, if it has one.
//  3. A message waits while an earlier message of its key is requeuing, or pauses for a retry.
//  4. A consumer gets the first message that these rules allow.
//
// The dispatcher scans the queue only as far as it must to find a message for a consumer. It puts each scanned message
// into the line of its key, which lists that key's messages in order, so no message is scanned twice. The lines
// together are the queue's index of keys (dispatchQueue.order: see order_lines.go). The messages in the lines remain
// ready. So expiry, length limits, purges and counts need not know about keys. A new leader rebuilds the lines from the
// machine and from the gateways' reports.
//
// For example, a queue has the messages 1a, 2a, 3b and 4a, where the letter is the key. The consumers X and Y are
// served in turn, and ack nothing:
//
//  1. For X, the scan puts message 1 into line a. X gets it, and holds key a.
//  2. For Y, the scan puts message 2 into line a, which Y can't use, and then message 3 into line b. Y gets message 3.
//  3. X gets message 2 from its line, without a scan.
//  4. For Y, the scan puts message 4 into line a, and has reached the end. So nextByKey gives it to the holder, X.

// startOrder creates the index of a queue that is ordered by key.
func (dq *dispatchQueue) startOrder() {
	if dq.order == nil && dq.state.settings.GroupHeader != "" {
		dq.order = newKeyOrder(dq.state.settings.QuorumPriorities)
	}
}

// ordersByKey reports whether keys decide which message is next. An arriving queue withholds all its messages.
func (dq *dispatchQueue) ordersByKey() bool {
	return dq.order != nil && !dq.state.arriving()
}

// HeldKeys returns the number of the queue's keys that have a holder.
func (d *Dispatcher) HeldKeys(q entry.QueueID) uint64 {
	if dq := d.find(q); dq != nil && dq.order != nil {
		return dq.order.heldKeys
	}
	return 0
}

// noOwner stands for the owner of a ready message. Any other message has an owner: a number for the consumer that has
// the message, or for a state such as requeuing. A message has an owner, whereas a key has a holder.
const noOwner = 0

// track tells the index of keys that a message has a new owner. REQUIRES: dq.order is not nil.
func (ow *ownership) track(dq *dispatchQueue, id uint64, owner uint32) {
	o := dq.order
	l := o.takeOut(id, dq.state.orderKeyOf(id))
	switch {
	case owner >= firstSlot:
		o.addHeld(l, id, ow.consumerAt(owner))
	case isSettling(owner), id >= dq.levelOf(id).scanned: // The message is leaving, or not scanned yet.
		o.tracked.delete(id)
	case owner == noOwner:
		o.addWaiting(l, id, lineReady)
	default: // The message is requeuing or paused.
		o.addAway(l, id)
	}
	o.relist(l)
}

// nextByKey returns the next message to deliver, and its consumer. The argument "next" is the consumer whose turn
// it is. If that consumer may take no message, then every deliverable message has a key that another consumer
// holds, so nextByKey tries those holders. Looking for holders costs O(consumers) for each dispatch.
func (d *Dispatcher) nextByKey(dq *dispatchQueue, next *consumer) (c *consumer, id uint64, r record, ok bool) {
	if id, r, ok = d.nextFor(dq, next); ok {
		return next, id, r, true
	}
	// Try each consumer once. dq.order.turn is the position at which the previous search has stopped.
	for range dq.consumers {
		dq.order.turn %= len(dq.consumers)
		c = dq.consumers[dq.order.turn]
		holdsReadyKey := len(c.lines) > 0
		if holdsReadyKey && c.isInServiceQueue() {
			if id, r, ok = d.nextFor(dq, c); ok {
				return c, id, r, true
			}
		}
		dq.order.turn++
	}
	// A length limit that refuses publishes ignores as many ready messages as the consumers could receive (their
	// capacity). Here no consumer may take the ready messages, so the leader must report a capacity of 0.
	d.reports.noteChange(dq)
	return nil, 0, record{}, false
}

// isInServiceQueue reports whether both the consumer's own limits and its channel's prefetch have let it wait for a
// message.
func (c *consumer) isInServiceQueue() bool { return c.list != nil && c.list != &c.channel.waiting }

// nextFor returns the first message that a consumer may get, but doesn't deliver it. Each pass of its loop takes the
// best message that the lines have for the consumer, and then does one of three things:
//
//   - It scans one more message, if the lines have nothing for the consumer, or if an unscanned message comes earlier
//     in the order of delivery (placeOf), for example because it has a higher priority.
//   - It removes the best message, if that has expired.
//   - It returns the best message, or false if there is none.
//
// Two limits stop the scan. At the high-water mark, nextFor returns false: see scan. At the memory limit of
// pending_limit.go, it chooses among the messages that are in the lines already, because lines take memory.
func (d *Dispatcher) nextFor(dq *dispatchQueue, c *consumer) (id uint64, r record, ok bool) {
	for {
		id, ok = dq.order.firstFor(c)
		unscanned, more := dq.firstUnscanned()
		needsScan := more && (!ok || dq.order.placeOf(unscanned) < dq.order.placeOf(id))
		if needsScan && d.pendingUse.hasRoom(dq) {
			if !d.scan(dq, unscanned) {
				return 0, record{}, false
			}
			continue
		}
		if !ok {
			return 0, record{}, false
		}
		r, _ = dq.state.messages.get(id)
		if !dq.state.expires() || !d.remover.hasExpired(dq, id, r) {
			return id, r, true
		}
		d.remover.remove(dq, id, Expired)
	}
}

// firstUnscanned returns the first message, in the order of delivery, that the scan has not reached. Each priority
// level has its own range of ids, and its own progress of the scan (dispatchLevel.scanned). So firstUnscanned visits
// the levels in their order of delivery, and returns the first unscanned message that it finds. O(ranks).
func (dq *dispatchQueue) firstUnscanned() (id uint64, ok bool) {
	for position := range dq.ranks() {
		l := dq.levelServedAt(position)
		end := uint64(l.ids.Last)
		if l.scanned > end {
			continue
		}
		if id, _, ok = dq.state.messages.next(max(l.scanned, l.base)); ok && id <= end {
			return id, true
		}
		l.scanned = end + 1
	}
	return 0, false
}

// levelServedAt returns the level at a position, from 0, in the order of delivery. That position differs from the
// level's rank only in a quorum queue: see keyOrder.placeOf.
func (dq *dispatchQueue) levelServedAt(position int) *dispatchLevel {
	lowestPlace := baseOf(position)
	return dq.levelOf(dq.order.idAt(lowestPlace))
}

// scan puts the first unscanned message of a level into its line. If the message lies above the high-water mark, scan
// returns false instead, and the scan goes on after a later entry has raised the mark. That splits a long scan into
// portions, so that it doesn't stall the group.
func (d *Dispatcher) scan(dq *dispatchQueue, id uint64) bool {
	l := dq.levelOf(id)
	// The scan can't pass the high-water mark, and the leader computes the next mark from l.visited. If only deliveries
	// raised l.visited, the scan would be stuck at the mark while all messages below it wait for their keys.
	l.visited = max(l.visited, id-1)
	if !d.marks.mayDeliver(dq, l, id) {
		return false
	}
	d.marks.checkReserve(dq, l, id)
	l.scanned = id + 1
	// The message is already in its line if a gateway has reported it to a new leader as unacked.
	if _, tracked := dq.order.tracked.get(id); !tracked {
		owner, _ := dq.owners.get(id)
		d.owners.track(dq, id, owner)
	}
	return true
}
