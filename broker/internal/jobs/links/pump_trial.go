package links

import (
	"fmt"
	"maps"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Most brokers count each message that returns from a link against its queue's delivery limit. A link
// can't keep its messages through its own restart, or through the source's consumer timeout. So at such a
// source a pump begins with a trial: it takes one message, and more only once the destination has stored one.

// trialSuffix ends the tag of the consumer that takes the first message.
const trialSuffix = " (first message)"

// endTrial lets the source deliver the full prefetch, unless the destination may still refuse everything. A
// message that was set aside also ends the trial, because it must not stop the others. endTrial runs before
// acks are sent, so no delivery of the trial is on its way.
func (t *transfer) endTrial() error {
	if !t.onTrial || t.cancelling || t.cancelAt != nil || t.incoming == nil || t.from.isFull() {
		return nil
	}
	if t.proven && t.settled > 0 || t.aside.count > 0 && !t.deniesAll() {
		t.onTrial, t.lastAck = false, time.Now() // Deliveries follow, as after an ack.
		return atSource(t.from.widen())
	}
	return nil
}

// deniesAll reports whether the destination denies the only exchange that the pump publishes to.
func (t *transfer) deniesAll() bool {
	for r := range t.aside.unrouted {
		if r.anyKey {
			return t.oneExchange
		}
	}
	return false
}

// consumeFirst starts a consumer with a prefetch of 1. It returns no deliveries if the source can't have a
// trial. A broker that is unlike RabbitMQ may apply the next prefetch to this consumer too. In a stream,
// the next consumer would not continue at the next message; only streams refuse x-priority.
func (c *consumer) consumeFirst() (<-chan amqp.Delivery, error) {
	if c.end.Connection.Properties["product"] != "RabbitMQ" {
		return nil, nil
	}
	arguments := amqp.Table{"x-priority": int32(0)}
	maps.Copy(arguments, c.pump.ConsumerArguments)
	deliveries, err := c.subscribe(c.tag[:min(len(c.tag), maxName-len(trialSuffix))]+trialSuffix, 1, arguments)
	if err == nil || c.failure() == nil || c.reason == nil || c.reason.Code != amqp.PreconditionFailed {
		return deliveries, err
	}
	ch, err := c.end.openChannel()
	if err == nil {
		c.watchedChannel = ch
	}
	return nil, err
}

// widen replaces the trial's consumer, because a consumer's prefetch can't change. It starts the new
// consumer first. Otherwise the source would delete an auto-delete queue.
func (c *consumer) widen() error {
	first, prefetch := c.currentTag, c.fullPrefetch
	if prefetch == 0 {
		return nil
	}
	if c.pump.Limit > 0 {
		prefetch-- // The first message counts towards the limit.
	}
	deliveries, err := c.subscribe(c.tag, prefetch, c.pump.ConsumerArguments)
	if err != nil {
		return err
	}
	c.deliveries <- deliveries
	return c.explain(c.Cancel(first, true))
}

func (r *receiver) widen() error {
	return r.giveCredit(r.restOfCredit)
}

// returnsOf returns how often a quorum queue has counted a message against its delivery limit.
func returnsOf(d *amqp.Delivery) (n int64) {
	if d.Redelivered {
		n, _ = codec.Integer(d.Headers["x-delivery-count"])
	}
	return n
}

// risk returns a warning to append to the reason why the message waits, or "".
func (m *message) risk() string {
	if m.returns == 0 {
		return ""
	}
	return fmt.Sprintf("; a waiting message has the delivery count %d, and the source drops it above its queue's delivery limit", m.returns)
}
