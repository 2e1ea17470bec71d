package queue

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// Delivery is one message for one consumer, or the answer to a Get.
type Delivery struct {
	Consumer    ConsumerID // 0 for a Get
	Channel     ChannelID
	Queue       entry.QueueID
	Message     entry.MessageID
	Ref         entry.Ref
	Deliveries  uint32 // how often it was requeued before
	Redelivered bool
	NoAck       bool // it is settling already: the owner proposes its Settle once it is written
}

// DispatchPending gives ready messages to consumers, as many as their limits allow, in every
// queue in which messages became ready, or consumers could receive again, since the last call.
// In each queue the message with the lowest id comes first. Consumers of the highest priority
// are served first, and round-robin within a priority. Consumers that wait for their channel's
// prefetch are woken round-robin, whatever their priority. fn must not call the dispatcher.
func (d *Dispatcher) DispatchPending(fn func(Delivery)) {
	d.removeInherited()
	for i := 0; i < len(d.pending); i++ { // it may grow meanwhile
		dq := d.pending[i]
		dq.pending = false
		d.dispatch(dq, fn)
	}
	clear(d.pending)
	d.pending = d.pending[:0]
}

func (d *Dispatcher) dispatch(dq *dispatchQueue, fn func(Delivery)) {
	dq.awaitsReserve = false
	for c := dq.nextConsumer(); c != nil; c = dq.nextConsumer() {
		if dq.state.departed && c.Priority != MoverPriority {
			c.leaveList()
			continue
		}
		id, r, ok := d.nextUnexpired(dq)
		if !ok {
			break
		}
		if c.channel.full() { // Without acks too, as in RabbitMQ: nothing is counted, but it waits.
			c.leaveList()
			c.woken = false
			c.channel.waiting.push(c)
			continue
		}
		l := dq.levelOf(id)
		if !d.mayDeliver(dq, l, id) {
			break
		}
		c.leaveList()
		// Without acks it uses no prefetch, and wakeNext lets the next one have it.
		c.woken = c.woken && c.NoAck
		delivery := d.deliver(dq, l, c, id, r, c.NoAck)
		c.unwritten++
		if c.canReceive() {
			dq.consumersAt(c.Priority).push(c)
		}
		fn(delivery)
	}
	if len(dq.woken) > 0 {
		d.wakeNext(dq)
	}
	if dq.state.expires() {
		d.scheduleExpiry(dq)
	}
}

// wakeNext ends a dispatch. A consumer that was woken because its channel had room, and
// found no message, lets the next one of the channel compete.
func (d *Dispatcher) wakeNext(dq *dispatchQueue) {
	for i := 0; i < len(dq.woken); i++ { // it grows if the next is of this queue too
		if c := dq.woken[i]; c.woken {
			c.woken = false
			d.wake(c.channel)
		}
	}
	clear(dq.woken)
	dq.woken = dq.woken[:0]
}

// deliver gives a message to a consumer and describes the delivery.
func (d *Dispatcher) deliver(dq *dispatchQueue, l *dispatchLevel, c *consumer, id uint64, r record, noAck bool) Delivery {
	if noAck {
		d.assign(dq, l, id, settling)
	} else {
		d.assign(dq, l, id, c.slot)
		d.addUnacked(c)
	}
	l.delivered = max(l.delivered, id)
	d.checkReserve(dq, l, id)
	return describe(dq, l, c, id, r)
}

// describe is the delivery of a message to a consumer. NoAck is that of the consumer.
func describe(dq *dispatchQueue, l *dispatchLevel, c *consumer, id uint64, r record) Delivery {
	return Delivery{
		Consumer:    c.ID,
		Channel:     c.Channel,
		Queue:       dq.state.id,
		Message:     entry.MessageID(id),
		Ref:         entry.Ref{Index: r.index(), Offset: r.offset, Size: r.size},
		Deliveries:  r.deliveries(),
		Redelivered: r.deliveries() > 0 || id <= max(uint64(l.ids.RedeliverTo), l.redeliverUpTo),
		NoAck:       c.NoAck,
	}
}

// Get gives the ready message with the lowest id to a channel, whatever its limits.
// remaining is the number of messages that are ready after it; messages that expired behind
// another are among them.
//
// If ok is false and remaining is 0, nothing is ready or there is no such queue. If ok is
// false and remaining is not 0, the next message lies above the high-water mark: Get may be
// tried again when the ops of AppendReserves are applied.
func (d *Dispatcher) Get(q entry.QueueID, ch ChannelID, noAck bool) (delivery Delivery, remaining uint64, ok bool) {
	d.removeInherited()
	dq := d.open(q)
	if dq == nil {
		return Delivery{}, 0, false
	}
	d.expireHeads(dq, math.MaxInt)
	if c := d.channel(ch).getters[dq]; c != nil && !noAck {
		if id, r, ok := c.nextLostAnswer(); ok {
			return describe(dq, dq.levelOf(id), c, id, r), dq.ready(), true
		}
	}
	if dq.state.departed {
		return Delivery{}, 0, false
	}
	d.retryAwaiting(dq)
	id, r, ok := dq.peek()
	l := dq.levelOf(id)
	if ok = ok && d.mayDeliver(dq, l, id); ok {
		delivery = d.deliver(dq, l, d.getter(d.channel(ch), dq), id, r, noAck)
		delivery.NoAck = noAck
	}
	if dq.state.expires() {
		d.scheduleExpiry(dq)
	}
	return delivery, dq.ready(), ok
}

// addUnacked counts a message that was given to a consumer.
func (d *Dispatcher) addUnacked(c *consumer) {
	c.unacked++
	if !c.forGet {
		c.channel.unacked++
	}
}

// removeUnacked is the opposite of addUnacked: the message left the consumer.
func (d *Dispatcher) removeUnacked(c *consumer) {
	c.unacked--
	if !c.forGet {
		c.channel.unacked--
		d.wake(c.channel)
	}
	if !c.detached {
		d.joinServiceQueue(c)
	} else if c.unacked == 0 {
		d.removeConsumer(c)
	}
}
