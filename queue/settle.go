package queue

import (
	"cmp"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// This file ends deliveries on the leader: by an ack, a requeue, a rejection or the closing of a channel. doc.go has a
// diagram of the states. The table dispatchQueue.owners gives each message that is not ready an owner, which is a
// number. The numbers below firstSlot are states such as "requeuing". Each other number stands for the consumer that
// holds the message.
//
// A delivery ends in two steps. The client's request frees the consumer's prefetch at once, but only changes the owner.
// The message leaves the queue, or becomes ready, when the log's op is applied (Dispatcher.Applied):
//
//	call                    owner until then   op        afterwards
//	Settle, Reject          "settling"         Settle    the message is gone
//	Requeue, CloseChannel   "requeuing"        Requeue   the message has no owner, so it is ready
//
// Only a prompt requeue takes both steps at once: see prompt_requeue.go.
//
// The search for ready messages goes up the ids, and its cursor says where it resumes. Suppose that the messages 1 to 5
// are delivered, and 3 is requeued. The cursor has passed 3, so the set dispatchQueue.requeued must list that message.

// Settle records that a channel acked messages, or rejected messages that will not be dead-lettered.
// It returns how many of the messages the channel held. Those messages stop counting towards the
// prefetch limit at once. The caller must propose a Settle op, and the messages are in the state
// "settling" until that op is applied. Effects.Removed then counts them as acked.
func (d *Dispatcher) Settle(ch ChannelID, q entry.QueueID, ranges []entry.Range) (n uint64) {
	return d.SettleAs(ch, q, ranges, figures.Acked)
}

// SettleAs is like Settle, but the messages count under the given reason. REQUIRES: why <= figures.Moved; the later
// reasons are for messages that were never stored.
func (d *Dispatcher) SettleAs(ch ChannelID, q entry.QueueID, ranges []entry.Range, why figures.Removal) (n uint64) {
	d.owners.takeFrom(ch, d.find(q), ranges, settlingAs(why), func(uint64) { n++ })
	return n
}

// Requeue is like Settle, but puts the messages in the state "requeuing". The caller must propose a
// Requeue op for them.
func (d *Dispatcher) Requeue(ch ChannelID, q entry.QueueID, ranges []entry.Range) (n uint64) {
	d.owners.takeFrom(ch, d.find(q), ranges, requeuing, func(uint64) { n++ })
	return n
}

// RequeueUndelivered requeues no-ack deliveries that never reached their consumer. Such messages have been in the state
// "settling" since their delivery. The caller must propose a Requeue op for them. REQUIRES: the messages have not been
// delivered to a consumer again.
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
// channel held. For messages that the leader has already taken back from the channel, call RejectLate.
func (d *Dispatcher) Reject(ch ChannelID, q entry.QueueID, ranges []entry.Range) (held []entry.Range) {
	d.owners.takeFrom(ch, d.find(q), ranges, settlingAs(figures.Rejected), func(id uint64) {
		held = entry.AppendID(held, entry.MessageID(id))
	})
	return held
}

// Resubmitted takes ops that a gateway sent to an earlier leader and now submits again. The ops will be applied later,
// and until then this leader must not deliver the messages that they settle. So if such a message is "ready" or
// "requeuing", Resubmitted changes its state to "settling". Delivered messages keep their owner until the ops are
// applied.
//
// Example: a client acks message 7, and the leader fails before the op reaches the log. The gateway doesn't report 7
// as unacked, so the new leader takes it for ready. Without this call, that leader could deliver 7 again.
//
// REQUIRES: the ops were not applied before. If they were, a message that has been requeued since
// then would stay in the state "settling" forever. The cost is O(ops + messages settled).
func (d *Dispatcher) Resubmitted(ops []byte) {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Kind != Settle {
			continue
		}
		dq := d.open(op.Queue)
		if dq == nil {
			continue
		}
		for _, r := range op.Ranges {
			d.owners.settleResubmitted(dq, r)
			d.firstReadyChanged(dq)
		}
	}
}

// settleResubmitted changes the state of the messages in r from "ready" or "requeuing" to
// "settling".
func (ow *ownership) settleResubmitted(dq *dispatchQueue, r entry.Range) {
	dq.state.messages.eachIn(uint64(r.First), uint64(r.Last), func(id uint64, _ record) {
		if owner, owned := dq.owners.get(id); !owned || owner == requeuing {
			dq.requeued.delete(id)
			ow.set(dq, id, settlingAs(figures.Acked))
		}
	})
}

// firstReadyChanged is called when a queue's first ready message may have changed without a dispatch. It dispatches the
// queue again if the old message waited for the high-water mark, and checks when the new one expires.
func (d *Dispatcher) firstReadyChanged(dq *dispatchQueue) {
	d.scheduler.retryAwaiting(dq)
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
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
//   - The dispatcher's other parts learn of their changes: new settings, the timers for delays, pauses and
//     deduplication keys, applied reports of unacked messages, and messages that have overflowed, arrived from
//     another group or begun a pause.
func (d *Dispatcher) Applied(fx *Effects) (cancelled []Consumer) {
	// The entry may have given a quorum queue more priority levels, which the steps below need.
	for _, q := range fx.leveled {
		if dq := d.find(q); dq != nil {
			dq.addQuorumLevels()
		}
	}
	// One entry may both requeue and remove a message, and fx doesn't say which came first. Either order of the next
	// two steps gives the same result: a removal deletes the message from both dq.owners and dq.requeued, and a
	// requeue ignores a message without an owner.
	d.requeuesApplied(fx)
	d.removalsApplied(fx)
	for _, q := range fx.Expiring {
		if dq := d.open(q); dq != nil {
			d.remover.noteExpiring(dq)
		}
	}
	for _, q := range slices.Concat(fx.Configured, fx.measured) {
		d.settingsChanged(q)
	}
	d.timers.dueApplied(fx, d.now)
	d.timers.keysApplied(fx)
	d.reportsApplied(fx)
	d.removeOverflowed(fx)
	if len(fx.HandedOver) > 0 {
		d.openInherited(slices.Values(fx.HandedOver))
	}
	d.arrived(fx)
	for i := range fx.Paused {
		d.holdNewlyPaused(&fx.Paused[i])
	}
	for _, q := range fx.Touched {
		d.queueTouched(q)
	}
	return d.cancelled
}

// requeuesApplied handles the messages that an entry has requeued, or whose pauses it has ended.
func (d *Dispatcher) requeuesApplied(fx *Effects) {
	for _, c := range fx.Requeued {
		if dq := d.find(c.Queue); dq != nil {
			d.owners.endRequeuing(dq, dq.takeUnapplied(c.Ranges))
			judgeReturned(d, dq, c.Ranges) // A policy may have overtaken a prompt requeue.
		}
	}
	for _, c := range fx.Unpaused {
		if dq := d.find(c.Queue); dq != nil {
			d.makeReady(dq, dq.unpause(c.Ranges))
		}
	}
}

// removalsApplied forgets the messages that an entry has settled or purged, and the queues that it has deleted. It
// lists the consumers of those queues in d.cancelled.
func (d *Dispatcher) removalsApplied(fx *Effects) {
	for i, c := range fx.Settled {
		var count uint64
		if i < len(fx.settledCounts) { // Only Machine.Apply fills this list, so an Effects built by hand lacks it.
			count = fx.settledCounts[i]
		}
		d.owners.settled(d.find(c.Queue), c, count, fx)
	}
	for _, p := range fx.Purged {
		if dq := d.find(p.Queue); dq != nil {
			eachGap(p.Except, p.UpTo, func(r entry.Range) { d.owners.forget(dq, r, nil) })
		}
	}
	d.cancelled = d.cancelled[:0]
	for _, q := range fx.Deleted {
		if dq := d.find(q); dq != nil {
			d.closeQueue(dq)
		}
	}
}

// queueTouched checks the limits of a queue that an entry has changed, and schedules its dispatch and its expiry.
func (d *Dispatcher) queueTouched(q entry.QueueID) {
	dq := d.find(q)
	if dq == nil {
		// A queue that the dispatcher has not used yet needs attention only if it has a length limit.
		dq = d.openLimited(q)
	}
	if dq == nil {
		return
	}
	// The entry may have raised the high-water mark, for which the queue was waiting.
	dq.awaitsReserve = false
	d.pendingUse.count(dq)
	d.remover.checkLength(dq)
	if dq.nextConsumer() != nil {
		d.scheduler.schedule(dq)
	}
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
}

// makeReady makes the messages in the ranges ready, if they are in the state "requeuing". The ranges usually come
// from an applied Requeue op. The op may be stale: it may have been proposed to an earlier leader, or on behalf of
// a broker that has since been declared lost. A message that has a new owner by now stays with that owner.
func (d *Dispatcher) makeReady(dq *dispatchQueue, ranges []entry.Range) {
	d.owners.endRequeuing(dq, ranges)
	judgeReturned(d, dq, ranges)
}

// judgeReturned applies a queue's limits and pauses to the messages that have returned to it.
func judgeReturned(d *Dispatcher, dq *dispatchQueue, ranges []entry.Range) {
	// The machine has subtracted these messages from its unacked totals, even those that have a new owner. So the
	// leader may have to report the totals again: see max_length.go.
	d.reports.noteChange(dq)
	// A message doesn't stay ready if it has exceeded its delivery limit, or must pause before its retry.
	for _, r := range ranges {
		if dq.state.settings.LimitsDeliveries {
			d.remover.removeByDeliveryCount(dq, r)
		}
		d.owners.holdPaused(dq, r)
	}
}

// endRequeuing removes the owner "requeuing" from the messages in the ranges. deleteRange can't spare a message, so any
// other owner is deleted too, and is put back at the end.
func (ow *ownership) endRequeuing(dq *dispatchQueue, ranges []entry.Range) {
	type ownedMessage struct {
		id    uint64
		owner uint32
	}
	var kept []ownedMessage
	for _, r := range ranges {
		dq.owners.deleteRange(uint64(r.First), uint64(r.Last), func(id uint64, owner uint32) {
			if owner != requeuing {
				kept = append(kept, ownedMessage{id, owner})
				return
			}
			ow.noteReady(dq, id)
		})
	}
	for _, k := range kept {
		dq.owners.put(k.id, k.owner)
	}
}

// noteReady is called for a message that loses its owner, and stays in its queue.
func (ow *ownership) noteReady(dq *dispatchQueue, id uint64) {
	ow.reports.subtractBytes(dq, id)
	// The search for ready messages resumes at the cursor, and finds lower ids only in the set dq.requeued.
	if id < dq.levelOf(id).cursor {
		dq.requeued.put(id, 1)
	}
	if dq.order != nil {
		ow.track(dq, id, noOwner)
	}
}

// closeQueue forgets a deleted queue and detaches its consumers.
func (d *Dispatcher) closeQueue(dq *dispatchQueue) {
	d.owners.forget(dq, entry.Range{First: 0, Last: math.MaxUint64}, nil)
	d.pendingUse.count(dq)
	dq.active, dq.successor = nil, nil // Otherwise Detach would make another consumer the single active one.
	first := len(d.cancelled)
	for _, c := range slices.Clone(dq.consumers) { // Clone, because the loop removes consumers from the slice.
		if c.forGet { // This placeholder only held the answers to Get, so there is no consumer to cancel.
			d.owners.removeConsumer(c)
		} else {
			d.cancelled = append(d.cancelled, c.Consumer)
			d.Detach(c.ID)
		}
	}
	slices.SortFunc(d.cancelled[first:], func(a, b Consumer) int { return cmp.Compare(a.ID, b.ID) })
	d.remover.unscheduleExpiry(dq)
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
	held := heldCounts{}
	for _, id := range ids {
		ch := d.channels[id]
		if ch == nil || ch.closing {
			continue
		}
		ch.closing = true
		for _, c := range slices.Clone(ch.consumers) { // Clone, because the loop removes consumers from the slice.
			held[c.queue] += uint64(c.unacked)
			switch {
			case c.detached:
			case c.forGet:
				d.owners.detachGetter(c)
			default:
				d.Detach(c.ID)
			}
		}
	}
	var changes []Change
	for _, dq := range held.queues() {
		changes = append(changes, Change{dq.state.id, d.owners.requeueClosing(dq, held[dq])})
	}
	for _, id := range ids {
		delete(d.channels, id)
	}
	return changes
}

// heldCounts says how many messages of each queue some channels hold.
type heldCounts map[*dispatchQueue]uint64

// queues returns the queues with a nonzero count, sorted by id.
func (held heldCounts) queues() (queues []*dispatchQueue) {
	for dq, n := range held {
		if n > 0 {
			queues = append(queues, dq)
		}
	}
	slices.SortFunc(queues, func(a, b *dispatchQueue) int { return cmp.Compare(a.state.id, b.state.id) })
	return queues
}

// detachGetter is Dispatcher.Detach for the placeholder consumer that holds a channel's answers to Get.
func (ow *ownership) detachGetter(c *consumer) {
	if c.unacked == 0 {
		ow.removeConsumer(c)
		return
	}
	c.detached = true
}

// requeueClosing finds the n messages of a queue that are held by closing channels, and puts them
// in the state "requeuing". A detached consumer is forgotten with its last message.
func (ow *ownership) requeueClosing(dq *dispatchQueue, n uint64) (ranges []entry.Range) {
	dq.owners.update(0, math.MaxUint64, func(id uint64, owner *uint32) bool {
		if *owner < firstSlot {
			return true
		}
		if c := ow.consumerAt(*owner); c.channel.closing {
			*owner = requeuing
			ow.removeUnacked(c)
			ranges = entry.AppendID(ranges, entry.MessageID(id))
			n--
		}
		return n > 0
	})
	return ranges
}
