package amqp091clients

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// subscription is a consumer on a channel.
type subscription struct {
	request  amqp.BasicConsume
	prefetch int // the channel's, when the subscription began; 0 for no limit
	got      func(*delivery)
	// cancelled is called for the broker's basic.cancel. If it is nil, that method fails the run.
	cancelled func()
}

// delivery is a message from basic.deliver or basic.get-ok.
type delivery struct {
	*command
	tag         uint64
	redelivered bool
	from        *subscription // nil for basic.get
	faults      int           // the stage's count at the arrival
	record      ledger.Delivery
}

// outcome is a way to settle deliveries.
type outcome int

const (
	acked outcome = iota
	requeued
	rejected
)

// consume starts a subscription. A delivery that overtakes consume-ok fails the run.
func (ch *channel) consume(s *subscription) {
	ch.call(&s.request)
	ch.subscriptions[s.request.ConsumerTag] = s
}

// cancel ends a subscription. A delivery after cancel-ok fails the run.
func (ch *channel) cancel(s *subscription) {
	ch.sharedPrefetch = 0 // The deliveries that wait for it come before cancel-ok, so it can't be checked any more.
	ch.call(&amqp.BasicCancel{ConsumerTag: s.request.ConsumerTag})
	delete(ch.subscriptions, s.request.ConsumerTag)
}

func (ch *channel) cancelled(tag string) {
	s := ch.subscriptions[tag]
	if s == nil || s.cancelled == nil {
		ch.conn.failf("the broker has cancelled the consumer %q on channel %d", tag, ch.number)
		return
	}
	delete(ch.subscriptions, tag)
	s.cancelled()
}

func (ch *channel) deliver(m *amqp.BasicDeliver, content *command) {
	s := ch.subscriptions[m.ConsumerTag]
	if s == nil {
		ch.conn.failf("channel %d has a delivery for %q, which is not its consumer", ch.number, m.ConsumerTag)
		return
	}
	d := &delivery{command: content, tag: m.DeliveryTag, redelivered: m.Redelivered, from: s}
	ch.take(d, s.request.NoAck)
	s.got(d)
	// After a fault, the leader may have given the broker up, and no longer counts the messages that the channel holds.
	if held := ch.held(s); s.prefetch > 0 && held > s.prefetch*(1+d.faults) {
		ch.conn.failf("the consumer %q holds %d messages, but has a prefetch of %d", m.ConsumerTag, held, s.prefetch)
	}
	if ch.sharedPrefetch > 0 && len(ch.unsettled) > ch.sharedPrefetch {
		ch.conn.failf("channel %d holds %d messages, but has a prefetch of %d", ch.number, len(ch.unsettled), ch.sharedPrefetch)
	}
}

func (ch *channel) held(s *subscription) (n int) {
	for _, d := range ch.unsettled {
		if d.from == s {
			n++
		}
	}
	return n
}

// get returns nil if the queue is empty.
func (ch *channel) get(queue string, noAck bool) *delivery {
	answer := ch.call(&amqp.BasicGet{Queue: queue, NoAck: noAck})
	if answer == nil || answer.method.ID() == amqp.IDBasicGetEmpty {
		return nil
	}
	m := answer.method.(*amqp.BasicGetOk)
	d := &delivery{command: answer, tag: m.DeliveryTag, redelivered: m.Redelivered}
	ch.take(d, noAck)
	return d
}

func (ch *channel) take(d *delivery, noAck bool) {
	d.faults = ch.conn.actor.Faults()
	if d.tag <= ch.delivered || (d.tag > ch.delivered+1 && d.faults == 0) {
		ch.conn.failf("the tag %d follows %d on channel %d", d.tag, ch.delivered, ch.number)
	}
	ch.delivered = d.tag
	if !noAck {
		ch.unsettled = append(ch.unsettled, d)
	}
}

// settle settles a delivery, and with multiple the earlier ones too. Before it writes, it calls each for all of them.
func (ch *channel) settle(d *delivery, multiple bool, to outcome, each func(*delivery)) {
	if ch.conn.err != nil {
		return
	}
	last := slices.Index(ch.unsettled, d)
	first := last
	if multiple {
		first = 0
	}
	for _, settled := range ch.unsettled[first : last+1] {
		each(settled)
	}
	ch.unsettled = slices.Delete(ch.unsettled, first, last+1)
	switch {
	case to == acked:
		ch.send(&amqp.BasicAck{DeliveryTag: d.tag, Multiple: multiple})
	case multiple || ch.conn.actor.Chance(2):
		ch.send(&amqp.BasicNack{DeliveryTag: d.tag, Multiple: multiple, Requeue: to == requeued})
	default:
		ch.send(&amqp.BasicReject{DeliveryTag: d.tag, Requeue: to == requeued})
	}
}

// ackAll acks all deliveries with one frame. It tells the ledger only of those that have a record.
func (ch *channel) ackAll() {
	if n := len(ch.unsettled); n > 0 {
		ch.settle(ch.unsettled[n-1], true, acked, acked.tell)
	}
}

// tell tells the ledger that the outcome is about to be written.
func (o outcome) tell(d *delivery) {
	switch o {
	case acked:
		d.record.Acked()
	case requeued:
		d.record.Requeued()
	case rejected:
		d.record.Rejected()
	}
}
