package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// ownership records the owner of each message that is not ready, in the table dispatchQueue.owners. An owner is a
// number. Numbers below firstSlot stand for the states "requeuing", "pausing" and "settling". The state "settling" has
// one number for each reason of removal, from firstSettling on. Each number from firstSlot on is a slot, which stands
// for a consumer. Storing a pointer to the consumer instead would take twice the memory.
type ownership struct {
	scheduler *scheduler
	reports   *unackedReports

	slots     []*consumer // indexed by slot - firstSlot; nil for a free slot
	freeSlots []uint32
}

// consumerAt returns the consumer with a slot. REQUIRES: slot >= firstSlot.
func (ow *ownership) consumerAt(slot uint32) *consumer { return ow.slots[slot-firstSlot] }

// addConsumer gives a new consumer a slot, and adds it to the lists of its channel and its queue.
func (ow *ownership) addConsumer(c *consumer) {
	if n := len(ow.freeSlots); n > 0 {
		c.slot = ow.freeSlots[n-1]
		ow.freeSlots = ow.freeSlots[:n-1]
	} else {
		c.slot = uint32(len(ow.slots)) + firstSlot
		ow.slots = append(ow.slots, nil)
	}
	ow.slots[c.slot-firstSlot] = c
	c.enlist()
}

// removeConsumer forgets a consumer. REQUIRES: it is detached and has nothing unacked.
func (ow *ownership) removeConsumer(c *consumer) {
	ow.slots[c.slot-firstSlot] = nil
	ow.freeSlots = append(ow.freeSlots, c.slot)
	c.delist()
}

// getter returns the placeholder consumer that owns the messages that a channel took from a queue
// with Get.
func (ow *ownership) getter(ch *channel, dq *dispatchQueue) *consumer {
	if c := ch.getters[dq]; c != nil {
		return c
	}
	c := &consumer{Consumer: Consumer{Channel: ch.id, Queue: dq.state.id}, queue: dq, channel: ch, forGet: true}
	if ch.getters == nil {
		ch.getters = map[*dispatchQueue]*consumer{}
	}
	ch.getters[dq] = c
	ow.addConsumer(c)
	return c
}

// assign gives an owner to the next ready message of the priority level l. The search for ready messages resumes at
// l.cursor, and the ready messages below that id are listed in dq.requeued.
func (ow *ownership) assign(dq *dispatchQueue, l *dispatchLevel, id uint64, owner uint32) {
	if id < l.cursor {
		dq.requeued.delete(id)
	} else if dq.order == nil { // With order by key, earlier messages may still be ready, so the cursor stays.
		l.cursor = id + 1
	}
	ow.set(dq, id, owner)
}

// set records the owner of a message. It also updates the unacked bytes of a queue with a length limit, and the
// index of a queue that is ordered by key.
func (ow *ownership) set(dq *dispatchQueue, id uint64, owner uint32) {
	dq.owners.put(id, owner)
	if dq.state.settings.limited() {
		ow.reports.addBytes(dq, id)
	}
	if dq.order != nil {
		ow.track(dq, id, owner)
	}
}

// addUnacked counts a message that was given to a consumer. An answer to Get doesn't count towards the channel's
// prefetch.
func (ow *ownership) addUnacked(c *consumer) {
	c.unacked++
	if !c.forGet {
		c.channel.unacked++
	}
}

// removeUnacked is the opposite of addUnacked: the consumer no longer holds the message. That frees prefetch, so
// this consumer and one waiting consumer of its channel may receive again. A detached consumer is forgotten with
// its last message.
func (ow *ownership) removeUnacked(c *consumer) {
	c.unacked--
	if !c.forGet {
		c.channel.unacked--
		ow.scheduler.wake(c.channel)
	}
	if !c.detached {
		ow.scheduler.joinServiceQueue(c)
	} else if c.unacked == 0 {
		ow.removeConsumer(c)
	}
}

// forget drops the dispatcher's state for messages that have left the queue. If the argument "reasons" is not nil,
// forget counts each settling message there, under the reason for its removal.
func (ow *ownership) forget(dq *dispatchQueue, r entry.Range, reasons *figures.Removed) {
	dq.owners.deleteRange(uint64(r.First), uint64(r.Last), func(id uint64, owner uint32) {
		ow.reports.subtractBytes(dq, id)
		ow.release(owner)
		if owner == pausing {
			dq.paused--
		} else if reasons != nil && isSettling(owner) {
			reasons[owner-firstSettling]++
		}
	})
	if dq.requeued.live > 0 {
		dq.requeued.deleteRange(uint64(r.First), uint64(r.Last), func(uint64, uint8) {})
	}
	if dq.unapplied.live > 0 {
		dq.unapplied.deleteRange(uint64(r.First), uint64(r.Last), func(uint64, uint32) {})
	}
	if dq.order != nil {
		dq.order.forget(uint64(r.First), uint64(r.Last))
	}
}

// release updates the counts of a consumer whose message has left the queue. Usually the message was in the state
// "settling" and has no consumer. The message still has a consumer if it was removed by a purge, by a transaction's
// op SettleIfStored (which the dispatcher doesn't see in advance), or by an op submitted to an earlier leader.
func (ow *ownership) release(owner uint32) {
	if owner >= firstSlot {
		ow.removeUnacked(ow.consumerAt(owner))
	}
}

// takeFrom finds the messages that are in the ranges and are held by a channel. It puts each message
// in the given state (settling or requeuing), and passes the message's id to the callback. dq may be nil.
func (ow *ownership) takeFrom(ch ChannelID, dq *dispatchQueue, ranges []entry.Range, to uint32, taken func(id uint64)) {
	if dq == nil {
		return
	}
	for _, r := range ranges {
		dq.owners.update(uint64(r.First), uint64(r.Last), func(id uint64, owner *uint32) bool {
			if *owner < firstSlot {
				// No consumer holds the message, so there is nothing to take. But the reason for its removal may need a
				// correction. When a gateway resends a Settle op, Dispatcher.Resubmitted can't tell acks from
				// rejections, and marks all its messages as acked. This call has the real reason.
				if *owner == settlingAs(figures.Acked) && isSettling(to) {
					*owner = to
				}
				return true
			}
			if c := ow.consumerAt(*owner); c.channel.id == ch {
				*owner = to
				// With order by key, the consumer keeps a settling message's key until the message is gone.
				if dq.order != nil && !isSettling(to) {
					ow.track(dq, id, to)
				}
				ow.removeUnacked(c)
				taken(id)
			}
			return true
		})
	}
}
