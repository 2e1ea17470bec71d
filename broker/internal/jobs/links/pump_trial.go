package links

import (
	"fmt"
	"maps"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Most brokers count each message that returns from a link against its queue's delivery limit. A link
// can't keep its messages through its own restart, or through the source's consumer timeout. So at such a
// source a pump begins with a trial: it takes one message, and more only once the destination has stored one.

// endTrial lets the source deliver more, unless the destination may still refuse everything. It runs before
// acks are sent. So the trial's consumer is full, and no delivery is on its way to it.
//
// A message that is set aside must not stop the others, but the pump can only pass it by holding more. If the
// source has never counted that message, the full prefetch costs the later messages one delivery at most. If it
// has, the pump takes only a second message. Otherwise the restarts would use up the limit of them all.
func (t *transfer) endTrial() error {
	m := t.tried
	if m != nil && m.settled {
		t.tried = nil // Its ack makes room for the next delivery.
	}
	if m == nil || t.cancelling || t.cancelAt != nil || t.incoming == nil || t.from.isFull() {
		return nil
	}
	if !t.proven && (!m.isAside || t.deniesAll() || m.returns > 0 && t.aside.count > 1) {
		return nil
	}
	t.onTrial, t.tried, t.lastAck = !t.proven && m.returns > 0, nil, time.Now() // Deliveries follow, as after an ack.
	return atSource(t.from.widen(t.onTrial))
}

// stallNotice precedes the reason of a link whose trial can't end.
const stallNotice = "the link takes no more messages, because it holds two that can't pass, and more could use up their " +
	"delivery limit. Remove the cause, or delete the link and take the two out of the source's queue. The cause"

// showStall marks the link as down while two counted messages keep the trial from ending. A full destination
// is left to backOff, because it needs no operator. REQUIRES: both ends are connected, and endTrial has run.
func (t *transfer) showStall() {
	m := t.tried
	stalled := m != nil && !t.proven && m.isAside && m.returns > 0 && t.aside.count > 1 && t.pause == 0
	if stalled != t.stalled {
		t.stalled = stalled
		t.showState()
	}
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
func (c *consumer) consumeFirst() (<-chan amqp091.Delivery, error) {
	if c.end.Connection.Properties["product"] != "RabbitMQ" {
		return nil, nil
	}
	arguments := amqp091.Table{"x-priority": int32(0)}
	maps.Copy(arguments, c.pump.ConsumerArguments)
	deliveries, err := c.subscribe(c.trialTag("first"), 1, arguments)
	if err == nil || c.failure() == nil || c.reason == nil || c.reason.Code != amqp091.PreconditionFailed {
		return deliveries, err
	}
	ch, err := c.end.openChannel()
	if err == nil {
		c.watchedChannel = ch
	}
	return nil, err
}

// trialTag returns the tag of a consumer that takes one message.
func (c *consumer) trialTag(nth string) string {
	suffix := " (" + nth + " message)"
	return c.tag[:min(len(c.tag), maxName-len(suffix))] + suffix
}

// widen replaces the trial's consumer, because a consumer's prefetch can't change. It starts the new
// consumer first. Otherwise the source would delete an auto-delete queue.
func (c *consumer) widen(byOne bool) error {
	if c.pump.Limit > 0 {
		c.fullPrefetch-- // The trial's message counts towards the limit.
	}
	former, tag, prefetch := c.currentTag, c.tag, c.fullPrefetch
	if prefetch <= 0 {
		return nil
	} else if byOne {
		tag, prefetch = c.trialTag("second"), 1
	}
	deliveries, err := c.subscribe(tag, prefetch, c.pump.ConsumerArguments)
	if err != nil {
		return err
	}
	c.deliveries <- deliveries
	return c.explain(c.Cancel(former, true))
}

func (r *receiver) widen(byOne bool) error {
	if byOne {
		r.restOfCredit--
		return r.giveCredit(1)
	}
	return r.giveCredit(r.restOfCredit)
}

// returnsOf returns how often a quorum queue has counted a message against its delivery limit.
func returnsOf(d *amqp091.Delivery) (n int64) {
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
	return fmt.Sprintf("; a waiting message has the delivery count %d, and if the source's queue has a delivery limit, "+
		"it drops the message above that limit", m.returns)
}
