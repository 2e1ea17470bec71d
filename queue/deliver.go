package queue

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Delivery is one message for one consumer, or the answer to a Get.
type Delivery struct {
	Consumer   ConsumerID // 0 for a Get
	Channel    ChannelID
	Queue      entry.QueueID
	Message    entry.MessageID
	Ref        entry.Ref
	Deliveries uint32 // how many times the message was requeued before
	// Acquired counts all returns of the message to its queue, whereas Deliveries leaves some reasons out: see Reason.
	// It is 0 until the message returns to a queue with delayed retry, or for a blameless reason, such as Released. Until
	// then, Deliveries has counted all returns.
	Acquired    uint16
	Redelivered bool
	NoAck       bool // the message is already marked as being settled; the caller proposes a Settle op once the delivery is written
	Annotations entry.Annotations
}

// DispatchPending delivers as many ready messages as the consumers' limits allow. It visits each
// queue that has gained ready messages or consumer capacity since the last call. The message with the
// lowest id is delivered first. Consumers are served by priority, and round-robin within a priority.
// Consumers that are blocked by their channel's prefetch limit are woken round-robin, regardless of
// priority. fn must not call the dispatcher.
func (d *Dispatcher) DispatchPending(fn func(Delivery)) {
	// A new leader first finishes the removals that an earlier leader has begun.
	d.removeInherited()
	for i := 0; i < len(d.scheduler.pending); i++ { // d.scheduler.pending may grow during the loop.
		dq := d.scheduler.pending[i]
		dq.pending = false
		d.dispatch(dq, fn)
	}
	clear(d.scheduler.pending)
	d.scheduler.pending = d.scheduler.pending[:0]
}

// dispatch delivers one queue's ready messages, until no message or no consumer is left that may be served. The
// consumers that can receive wait in lists, one for each priority. A consumer that is skipped leaves its list.
func (d *Dispatcher) dispatch(dq *dispatchQueue, fn func(Delivery)) {
	// mayDeliver sets this flag again if the next message still lies above the high-water mark.
	dq.awaitsReserve = false
	for c := dq.nextConsumer(); c != nil && !dq.holdsBack(); c = dq.nextConsumer() {
		id, r, found := d.remover.nextUnexpired(dq)
		if found && dq.ordersByKey() {
			// This may choose another consumer, because a key's messages go only to its holder.
			c, id, r, found = d.nextByKey(dq, c)
		}
		if !found || d.pendingUse.awaitsRoom(dq) {
			break
		}
		if c.channel.full() { // As in RabbitMQ, a no-ack consumer waits too, though it uses no prefetch.
			c.waitForChannel()
			continue
		}
		l := dq.levelOf(id)
		if !d.marks.mayDeliver(dq, l, id) {
			break
		}
		c.beginDelivery()
		delivery := d.deliver(dq, l, c, id, r, c.NoAck)
		c.endDelivery()
		fn(delivery)
	}
	if len(dq.woken) > 0 {
		d.scheduler.wakeNext(dq)
	}
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
}

// holdsBack reports whether a move or an operator keeps the queue from delivering in this group.
func (dq *dispatchQueue) holdsBack() bool {
	q := dq.state
	return q.fence.sealed || q.departed || q.settings.Paused
}

// waitForChannel moves a consumer to the list of those that wait for room in their channel's prefetch.
func (c *consumer) waitForChannel() {
	c.leaveList()
	c.woken = false
	c.channel.waiting.push(c)
}

// beginDelivery takes a consumer out of its list. If the consumer was woken to use free prefetch, it now does so. But
// a no-ack delivery uses no prefetch, and scheduler.wakeNext must then wake another consumer.
func (c *consumer) beginDelivery() {
	c.leaveList()
	if !c.NoAck {
		c.woken = false
	}
}

// endDelivery counts a delivery as unwritten, and puts the consumer at the end of its list if it can receive more.
func (c *consumer) endDelivery() {
	c.unwritten++
	if c.canReceive() {
		c.queue.consumersAt(c.Priority).push(c)
	}
}

// deliver gives a message to a consumer and describes the delivery.
func (d *Dispatcher) deliver(dq *dispatchQueue, l *dispatchLevel, c *consumer, id uint64, r record, noAck bool) Delivery {
	if noAck {
		d.owners.assign(dq, l, id, settlingAs(figures.TakenWithoutAck))
		// In a queue that is ordered by key, the consumer holds the message's key even without an ack. The message
		// is requeued if it can't be written to the client, so no other consumer may get the key's next message yet.
		if dq.order != nil {
			d.owners.track(dq, id, c.slot)
		}
	} else {
		d.owners.assign(dq, l, id, c.slot)
		d.owners.addUnacked(c)
	}
	l.visited = max(l.visited, id)
	// Have the high-water mark raised if the deliveries come near it.
	d.marks.checkReserve(dq, l, id)
	return d.describe(dq, l, c, id, r)
}

// describe builds the Delivery of a message to c. It copies NoAck from c.
func (d *Dispatcher) describe(dq *dispatchQueue, l *dispatchLevel, c *consumer, id uint64, r record) Delivery {
	unapplied := dq.unappliedRequeues(id)
	acquired := dq.state.acquired(id)
	if acquired > 0 {
		acquired = uint16(min(uint32(acquired)+unapplied, math.MaxUint16))
	}
	return Delivery{
		Consumer:    c.ID,
		Channel:     c.Channel,
		Queue:       dq.state.id,
		Message:     entry.MessageID(id),
		Ref:         entry.Ref{Index: r.index(), Offset: r.offset, Size: r.size},
		Deliveries:  r.deliveries() + unapplied,
		Acquired:    acquired,
		Redelivered: acquired > 0 || d.redelivered(dq, l, id, r),
		NoAck:       c.NoAck,
		Annotations: dq.state.annotationsOf(id),
	}
}

// Get gives the ready message with the lowest id to a channel, ignoring the channel's limits.
// It also returns the number of messages still ready, including expired messages that have not
// reached the head of the queue.
//
// If ok is false, the result "remaining" says whether to retry:
//   - If it is 0, the channel can get nothing. The queue is missing, has no ready message, or holds its messages back
//     because of a pause, its departure to another group, order by key, or the memory limit of pending_limit.go.
//   - Otherwise the next message lies above the high-water mark, or is withheld in an arriving queue. The caller may
//     retry once the ops from AppendReserves have raised the mark, or once the queue has arrived.
func (d *Dispatcher) Get(q entry.QueueID, ch ChannelID, noAck bool) (delivery Delivery, remaining uint64, ok bool) {
	d.removeInherited()
	dq := d.open(q)
	if dq == nil {
		return Delivery{}, 0, false
	}
	d.remover.expireHeads(dq, math.MaxInt)
	receiver := d.channel(ch)
	// If an earlier answer to this channel's Get was lost in transit, repeat that answer first: see Resume.
	if c := receiver.getters[dq]; c != nil && !noAck {
		if id, r, ok := c.nextLostAnswer(); ok {
			return d.describe(dq, dq.levelOf(id), c, id, r), dq.ready(), true
		}
	}
	if dq.holdsBack() {
		return Delivery{}, 0, false
	}
	// The consumers may be waiting because the queue's next message lies above its high-water mark. This call can
	// change which message is next, and each priority has its own mark. So have the queue dispatched again.
	d.scheduler.retryAwaiting(dq)
	id, r, found := dq.peek()
	if found && d.pendingUse.awaitsRoom(dq) {
		return Delivery{}, 0, false
	}
	if found && dq.ordersByKey() {
		// The channel's placeholder consumer holds keys like any other, so look for a message that it may take.
		id, r, found = d.nextFor(dq, d.owners.getter(receiver, dq))
		if !found && !dq.awaitsReserve { // A higher mark would not help, so the caller must not retry.
			return Delivery{}, 0, false
		}
	}
	l := dq.levelOf(id)
	ok = found && d.marks.mayDeliver(dq, l, id)
	if ok {
		delivery = d.deliver(dq, l, d.owners.getter(receiver, dq), id, r, noAck)
		delivery.NoAck = noAck
	}
	if dq.state.expires() {
		d.remover.scheduleExpiry(dq)
	}
	return delivery, dq.ready(), ok
}

// redelivered reports whether a client may already have seen a message of the given priority level.
func (d *Dispatcher) redelivered(dq *dispatchQueue, l *dispatchLevel, id uint64, r record) bool {
	return r.deliveries() > 0 || dq.unappliedRequeues(id) > 0 || // It was requeued.
		id <= uint64(l.ids.RedeliverTo) || // The log has marked it.
		(id <= l.redeliverUpTo && dq.state.orderKeyOf(id) == noKey) || // This leader's recovery has marked it.
		r.index() <= d.lostUpTo // The log may have lost the record of its delivery.
}

// Inherit marks the messages of all entries up to an index as redelivered, also delayed ones. Call it if the log
// may have lost entries after that index, as after a standby site's takeover. The lost entries may have recorded
// deliveries of any earlier message. Those messages don't count towards a length limit either.
func (d *Dispatcher) Inherit(index uint64) {
	d.lostUpTo = index
	for _, dq := range d.queues {
		dq.measureInherited(index)
	}
}
