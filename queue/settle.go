package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Settle records that a channel acked messages, or rejected messages that will not be dead-lettered.
// It returns how many of the messages the channel held. Those messages stop counting towards the
// prefetch limit at once. The caller must propose a Settle op, and the messages are in the state
// "settling" until that op is applied. Effects.Removed then counts them as acked.
func (d *Dispatcher) Settle(ch ChannelID, q entry.QueueID, ranges []entry.Range) (n uint64) {
	return d.SettleAs(ch, q, ranges, figures.Acked)
}

// SettleAs is like Settle, but the messages count under the given reason. REQUIRES: why <= figures.Moved.
func (d *Dispatcher) SettleAs(ch ChannelID, q entry.QueueID, ranges []entry.Range, why figures.Removal) (n uint64) {
	d.takeFrom(ch, q, ranges, settlingAs(why), func(uint64) { n++ })
	return n
}

// Requeue is like Settle, but puts the messages in the state "requeuing". The caller must propose a
// Requeue op for them.
func (d *Dispatcher) Requeue(ch ChannelID, q entry.QueueID, ranges []entry.Range) (n uint64) {
	d.takeFrom(ch, q, ranges, requeuing, func(uint64) { n++ })
	return n
}

// RequeueUndelivered requeues no-ack deliveries that never reached their consumer. The caller must
// propose a Requeue op for them. REQUIRES: the messages have not been delivered to a consumer again.
func (d *Dispatcher) RequeueUndelivered(q entry.QueueID, ranges []entry.Range) {
	if dq := d.find(q); dq != nil {
		dq.requeueSettling(ranges)
	}
}

// requeueSettling changes the state of the messages in the ranges from "settling" to "requeuing".
func (dq *dispatchQueue) requeueSettling(ranges []entry.Range) {
	for _, r := range ranges {
		dq.owners.update(uint64(r.First), uint64(r.Last), func(_ uint64, owner *uint32) bool {
			if isSettling(*owner) {
				*owner = requeuing
			}
			return true
		})
	}
}

// Reject is like Settle, for messages that will be dead-lettered. It returns the messages that the
// channel held. RejectLate handles the others.
func (d *Dispatcher) Reject(ch ChannelID, q entry.QueueID, ranges []entry.Range) (held []entry.Range) {
	d.takeFrom(ch, q, ranges, settlingAs(figures.Rejected), func(id uint64) { held = entry.AppendID(held, entry.MessageID(id)) })
	return held
}

// takeFrom finds the messages that are in the ranges and are held by a channel. It puts each message
// in the given state (settling or requeuing), and passes the message's id to the callback.
func (d *Dispatcher) takeFrom(ch ChannelID, q entry.QueueID, ranges []entry.Range, to uint32, taken func(id uint64)) {
	dq := d.find(q)
	if dq == nil {
		return
	}
	for _, r := range ranges {
		dq.owners.update(uint64(r.First), uint64(r.Last), func(id uint64, owner *uint32) bool {
			if *owner < firstSlot {
				if *owner == settlingAs(figures.Acked) && isSettling(to) {
					*owner = to // Resubmitted did not know the reason.
				}
				return true
			}
			if c := d.slots[*owner-firstSlot]; c.channel.id == ch {
				*owner = to
				if dq.order != nil && !isSettling(to) {
					d.trackOwner(dq, id, to)
				}
				d.removeUnacked(c)
				taken(id)
			}
			return true
		})
	}
}

// Resubmitted takes ops that a gateway sent to an earlier leader and now submits again. The ops will
// be applied later. So if they settle a message whose state is "ready" or "requeuing", Resubmitted
// changes that state to "settling". Delivered messages keep their owner until the ops are applied.
//
// REQUIRES: the ops were not applied before. If they were, a message that has been requeued since
// then would stay in the state "settling" forever. The cost is O(ops + messages settled).
func (d *Dispatcher) Resubmitted(ops []byte) {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Kind != Settle && op.Kind != SettleRelocated {
			continue
		}
		if dq := d.open(op.Queue); dq != nil {
			for _, r := range op.Ranges {
				d.settleResubmitted(dq, r)
			}
		}
	}
}

// settleResubmitted changes the state of the messages in r from "ready" or "requeuing" to
// "settling".
func (d *Dispatcher) settleResubmitted(dq *dispatchQueue, r entry.Range) {
	dq.state.messages.each(uint64(r.First), func(id uint64, _ record) bool {
		if id > uint64(r.Last) {
			return false
		}
		if owner, owned := dq.owners.get(id); !owned || owner == requeuing {
			dq.requeued.delete(id)
			d.setOwner(dq, id, settlingAs(figures.Acked))
		}
		return true
	})
	d.retryAwaiting(dq)
	if dq.state.expires() {
		d.scheduleExpiry(dq)
	}
}

// Applied must be called after each Machine.Apply, with the effects of that call:
//
//   - Requeued messages become ready, unless they have been delivered again in the meantime.
//   - Settled and purged messages are forgotten, regardless of their owner. The settled ones are
//     added to fx.Removed.
//   - Queues with new messages are dispatched by the next DispatchPending.
//   - Consumers of deleted queues are detached and returned, so that the caller can notify their
//     clients. The consumers are ordered by queue, as in fx.Deleted, and then by id. The next call
//     reuses the returned slice.
func (d *Dispatcher) Applied(fx *Effects) (cancelled []Consumer) {
	d.addQuorumLevels(fx)
	// The order of the next four loops doesn't matter: a removed message is deleted from both
	// dq.owners and dq.requeued, and only a message with an owner can become requeued.
	for _, c := range fx.Requeued {
		if dq := d.find(c.Queue); dq != nil {
			d.makeReady(dq, c.Ranges)
		}
	}
	for _, c := range fx.Unpaused {
		d.unpause(c)
	}
	for i, c := range fx.Settled {
		var count uint64
		if i < len(fx.settledCounts) { // Effects that no Machine has filled have no counts.
			count = fx.settledCounts[i]
		}
		d.settled(c, count, fx)
	}
	for _, p := range fx.Purged {
		if dq := d.find(p.Queue); dq != nil {
			eachGap(p.Except, p.UpTo, func(r entry.Range) { d.forget(dq, r, nil) })
		}
	}
	d.cancelled = d.cancelled[:0]
	for _, q := range fx.Deleted {
		if dq := d.find(q); dq != nil {
			d.closeQueue(dq)
		}
	}
	for _, q := range fx.Expiring {
		if dq := d.open(q); dq != nil && !dq.newExpiring {
			dq.newExpiring = true
			d.newExpiring = append(d.newExpiring, dq)
		}
	}
	for _, q := range fx.Configured {
		d.configured(q)
	}
	d.dueApplied(fx)
	d.keysApplied(fx)
	d.reportsApplied(fx)
	d.removeOverflowed(fx)
	d.arrived(fx)
	for i := range fx.Paused {
		d.holdNewlyPaused(&fx.Paused[i])
	}
	for _, q := range fx.Touched {
		dq := d.find(q)
		if dq == nil {
			if dq = d.openLimited(q); dq == nil {
				continue
			}
		}
		dq.awaitsReserve = false
		d.countPending(dq)
		d.checkLength(dq)
		if dq.nextConsumer() != nil {
			d.schedule(dq)
		}
		if dq.state.expires() {
			d.scheduleExpiry(dq)
		}
	}
	return d.cancelled
}

// makeReady handles an applied Requeue op: those of the op's messages that are in the state
// "requeuing" become ready. The op may be stale: it may have been proposed to an earlier leader, or
// on behalf of a broker that has since been declared lost. A message that has a new owner by now
// stays with that owner.
func (d *Dispatcher) makeReady(dq *dispatchQueue, ranges []entry.Range) {
	type given struct {
		id    uint64
		owner uint32
	}
	var kept []given
	d.noteUnackedChange(dq) // The machine no longer counts these messages as unacked, even if they have a new owner.
	for _, r := range ranges {
		dq.owners.deleteRange(uint64(r.First), uint64(r.Last), func(id uint64, owner uint32) {
			if owner != requeuing {
				kept = append(kept, given{id, owner})
				return
			}
			d.subtractUnackedBytes(dq, id)
			if id < dq.levelOf(id).cursor {
				dq.requeued.put(id, 1)
			}
			if dq.order != nil {
				d.trackOwner(dq, id, noOwner)
			}
		})
	}
	for _, k := range kept {
		dq.owners.put(k.id, k.owner)
	}
	for _, r := range ranges {
		if dq.state.settings.LimitsDeliveries {
			d.removeByCount(dq, r)
		}
		d.holdPaused(dq, r)
	}
}

// forget drops the dispatcher's state for messages that have left the queue. It adds those that were
// settling to the reasons, unless these are nil.
func (d *Dispatcher) forget(dq *dispatchQueue, r entry.Range, reasons *figures.Removed) {
	dq.owners.deleteRange(uint64(r.First), uint64(r.Last), func(id uint64, owner uint32) {
		d.subtractUnackedBytes(dq, id)
		d.releaseOwner(owner)
		if owner == pausing {
			dq.paused--
		} else if reasons != nil && isSettling(owner) {
			reasons[owner-firstSettling]++
		}
	})
	if dq.requeued.live > 0 {
		dq.requeued.deleteRange(uint64(r.First), uint64(r.Last), func(uint64, uint8) {})
	}
	if dq.order != nil {
		dq.order.forget(uint64(r.First), uint64(r.Last))
	}
}

// releaseOwner updates the counts of a consumer whose message has left the queue. Usually the
// message was in the state "settling" and has no consumer. The message still has a consumer if it
// was removed by a purge, by a dependent ack, or by an op submitted to an earlier leader.
func (d *Dispatcher) releaseOwner(owner uint32) {
	if owner >= firstSlot {
		d.removeUnacked(d.slots[owner-firstSlot])
	}
}

// closeQueue forgets a deleted queue and detaches its consumers.
func (d *Dispatcher) closeQueue(dq *dispatchQueue) {
	d.forget(dq, entry.Range{First: 0, Last: math.MaxUint64}, nil)
	d.countPending(dq)
	dq.active = nil // No other consumer takes over.
	first := len(d.cancelled)
	for _, c := range slices.Clone(dq.consumers) { // Clone, because the loop removes consumers from the slice.
		if c.forGet {
			d.removeConsumer(c)
		} else {
			d.cancelled = append(d.cancelled, c.Consumer)
			d.Detach(c.ID)
		}
	}
	slices.SortFunc(d.cancelled[first:], func(a, b Consumer) int { return cmp.Compare(a.ID, b.ID) })
	d.unscheduleExpiry(dq)
	dq.removable, dq.awaitsReserve = [causeCount][]entry.Range{}, false
	delete(d.queues, dq.state.id)
	d.lastUsed = nil
}

// CloseChannel forgets a channel and detaches its consumers. It puts the channel's unacked messages
// in the state "requeuing" and returns them, sorted by queue. The caller must propose a Requeue op
// for them.
//
// The call costs O(unacked messages) for each queue from which the channel held a message, because
// there is no list of messages per channel.
func (d *Dispatcher) CloseChannel(id ChannelID) []Change { return d.CloseChannels(id) }

// CloseChannels closes many channels at the cost of one CloseChannel. Use it when a broker is lost
// or many clients disconnect at once.
func (d *Dispatcher) CloseChannels(ids ...ChannelID) []Change {
	var queues []*dispatchQueue
	held := map[*dispatchQueue]uint64{} // how many messages the channels hold, per queue
	for _, id := range ids {
		ch := d.channels[id]
		if ch == nil || ch.closing {
			continue
		}
		ch.closing = true
		for _, c := range slices.Clone(ch.consumers) { // Clone, because the loop removes consumers from the slice.
			if c.unacked > 0 && held[c.queue] == 0 {
				queues = append(queues, c.queue)
			}
			held[c.queue] += uint64(c.unacked)
			switch {
			case c.detached:
			case !c.forGet:
				d.Detach(c.ID)
			case c.unacked == 0:
				d.removeConsumer(c)
			default:
				c.detached = true
			}
		}
	}
	slices.SortFunc(queues, func(a, b *dispatchQueue) int { return cmp.Compare(a.state.id, b.state.id) })
	var changes []Change
	for _, dq := range queues {
		changes = append(changes, Change{dq.state.id, d.requeueClosing(dq, held[dq])})
	}
	for _, id := range ids {
		delete(d.channels, id)
	}
	return changes
}

// requeueClosing finds the n messages of a queue that are held by closing channels, and puts them
// in the state "requeuing".
func (d *Dispatcher) requeueClosing(dq *dispatchQueue, n uint64) (ranges []entry.Range) {
	dq.owners.update(0, math.MaxUint64, func(id uint64, owner *uint32) bool {
		if *owner < firstSlot {
			return true
		}
		if c := d.slots[*owner-firstSlot]; c.channel.closing {
			*owner = requeuing
			d.removeUnacked(c)
			ranges = entry.AppendID(ranges, entry.MessageID(id))
			n--
		}
		return n > 0
	})
	return ranges
}
