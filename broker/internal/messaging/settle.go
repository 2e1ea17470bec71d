package messaging

import "github.com/mirrormq/mirrormq/internal/wire/amqp"

// Outcome says how a client settles a delivery.
type Outcome uint8

const (
	// Acked deletes the message.
	Acked Outcome = iota
	// Requeued and Nacked put the message back into its queue, as basic.reject and basic.nack do with the flag
	// "requeue". Both normally count as a failed delivery, and so raise the message's delivery count. They differ only
	// in a queue with delayed retry, where Nacked doesn't count.
	Requeued
	Nacked
	// Rejected means that the message is dead-lettered. If the queue has no dead-letter exchange, the
	// message is deleted, as after an ack.
	Rejected
	// Released puts the message back as if it had not been delivered, except that it is marked as redelivered.
	Released
)

// Settle settles the delivery with the given tag. If multiple is set, it also settles all earlier
// deliveries, and the tag 0 stands for all. The connection's next Flush submits the settlements. In a
// transaction they wait for Commit instead.
func (ch *Channel) Settle(tag uint64, multiple bool, to Outcome) error {
	one := func(tag uint64, d unackedDelivery) {
		if ch.transactions.open != nil {
			ch.transactions.open.settled = append(ch.transactions.open.settled, txSettlement{tag, d, to})
			ch.transactions.uncommitted.settlements.Add(1)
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
	// A tag is unknown too if the consumer timeout has taken its delivery back. That is not the client's error.
	if !known && !ch.unacked.mayHaveExpired(tag) {
		return amqp.PreconditionFailed("unknown delivery tag %d", tag)
	}
	ch.prefetch.free()
	return nil
}

// RequeueAll requeues all unacked deliveries at once, even in a transaction.
func (ch *Channel) RequeueAll() {
	ch.unacked.takeUpTo(0, func(_ uint64, d unackedDelivery) { d.channelQueue.settle(d.message, Nacked) })
	ch.prefetch.free()
	ch.conn.submitter.flush()
}
