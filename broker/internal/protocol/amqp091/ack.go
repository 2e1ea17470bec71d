package amqp091

import (
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// disposition says how a client settles a delivery.
type disposition uint8

const (
	acked disposition = iota
	// requeued and nacked put the message back into its queue. They differ only in a queue with
	// delayed retry, for which requeued (from basic.reject) is a failure and nacked is not.
	requeued
	nacked
	// rejected means that the message is dead-lettered. If the queue has no dead-letter exchange, the
	// message is deleted, as after an ack.
	rejected
)

// orRejected returns the disposition that a basic.nack or basic.reject asks for.
func (back disposition) orRejected(requeue bool) disposition {
	if requeue {
		return back
	}
	return rejected
}

func (ch *channel) basicAck(arguments []byte) error {
	var m amqp.BasicAck
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.settle(m.DeliveryTag, m.Multiple, acked)
}

func (ch *channel) basicNack(arguments []byte) error {
	var m amqp.BasicNack
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.settle(m.DeliveryTag, m.Multiple, nacked.orRejected(m.Requeue))
}

func (ch *channel) basicReject(arguments []byte) error {
	var m amqp.BasicReject
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.settle(m.DeliveryTag, false, requeued.orRejected(m.Requeue))
}

// settle removes the delivery with the given tag from the channel's unacked deliveries. If the
// client set the multiple flag, settle also removes all earlier deliveries. The connection's next
// flush submits the settlements. In tx mode the settlements wait for tx.commit instead.
func (ch *channel) settle(tag uint64, multiple bool, to disposition) error {
	one := func(tag uint64, d unackedDelivery) {
		if ch.tx != nil {
			ch.tx.settled = append(ch.tx.settled, txSettlement{tag, d, to})
		} else {
			d.channelQueue.settle(d.message, to)
		}
	}
	known := false
	if multiple {
		known = ch.unacked.takeUpTo(tag, one)
	} else if d, ok := ch.unacked.take(tag); ok {
		known = true
		one(tag, d)
	}
	if !known && !ch.unacked.mayHaveExpired(tag) {
		return amqp.PreconditionFailed("unknown delivery tag %d", tag)
	}
	ch.freePrefetch()
	return nil
}

// basicRecover handles basic.recover and basic.recover-async; only the former gets a reply. It
// requeues all unacked deliveries.
func (ch *channel) basicRecover(requeue, answer bool) error {
	if !requeue {
		return amqp.NotImplemented("requeue=false")
	}
	ch.unacked.takeUpTo(0, func(_ uint64, d unackedDelivery) { d.channelQueue.settle(d.message, nacked) })
	ch.freePrefetch()
	ch.conn.flush()
	if answer {
		ch.reply(&amqp.BasicRecoverOk{})
	}
	return nil
}
