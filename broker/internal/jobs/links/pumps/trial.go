package pumps

import (
	"errors"
	"fmt"
	"maps"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Most brokers count each message that returns from a link against its queue's delivery limit. A link
// can't keep its messages through its own restart, or through the source's consumer timeout. So at such a
// source a pump begins with a trial: it takes one message, and more only once the destination has stored one.

type trialState uint8

const (
	noTrial      trialState = iota // the consumer has its full prefetch
	trialAwaits                    // the consumer has room for one message
	trialHolding                   // trial.message fills the consumer
)

// trial is the state of a consumer's trial.
type trial struct {
	state     trialState
	message   *message // nil unless the state is trialHolding
	proven    bool     // the destination has stored a message, so later consumers need no trial
	isStalled bool     // the link's status shows stallError
}

// reset prepares for a new consumer.
func (tr *trial) reset(onTrial bool) {
	*tr = trial{proven: tr.proven}
	if onTrial {
		tr.state = trialAwaits
	}
}

func (tr *trial) receive(m *message) {
	if tr.state != noTrial {
		tr.state = trialHolding
		tr.message = m
	}
}

// leave lets go of the trial's message.
func (tr *trial) leave(next trialState) {
	tr.state = next
	tr.message = nil
}

// widening says how many more messages the source may deliver.
type widening uint8

const (
	widenNot widening = iota
	widenByOne
	widenFully
)

// endTrial lets the source deliver more, unless the destination may still refuse everything. It runs before
// acks are sent. So the trial's consumer is full, and no delivery is on its way to it.
//
// A message that is set aside must not stop the others, but the pump can only pass it by holding more. If the
// source has never counted that message, the full prefetch costs the later messages one delivery at most. If it
// has, the pump takes only a second message. Otherwise the restarts would use up the limit of them all.
func (t *transfer) endTrial(sourceIsFull bool, now time.Time) widening {
	if t.trial.state != trialHolding {
		return widenNot
	}
	widen := widenNot
	if t.intake.state == consuming && !sourceIsFull {
		widen = t.judgeTrial(t.trial.message)
	}
	switch {
	case widen == widenFully:
		t.trial.leave(noTrial)
	case widen == widenByOne, t.trial.message.settled: // An ack also makes room for one delivery.
		t.trial.leave(trialAwaits)
	}
	if widen != widenNot {
		t.intake.invitedAt = now
	}
	return widen
}

func (t *transfer) judgeTrial(m *message) widening {
	switch {
	case t.trial.proven:
		return widenFully
	case !m.isAside, t.deniesAll(), t.holdsTwoCounted(m):
		return widenNot
	case m.returns > 0:
		return widenByOne
	}
	return widenFully
}

// holdsTwoCounted reports whether the source has counted the trial's message m, and it is the second one aside.
func (t *transfer) holdsTwoCounted(m *message) bool {
	return m.isAside && m.returns > 0 && t.aside.count > 1
}

// stallError is the status of a link whose trial can't end.
func stallError(cause string) error {
	return errors.New("the link takes no more messages, because it holds two that can't pass, and more could use up their " +
		"delivery limit. Remove the cause, or delete the link and take the two out of the source's queue. The cause: " + cause)
}

// showStall marks the link as down while two counted messages keep the trial from ending. A full destination
// is left to backOff, because it needs no operator. REQUIRES: both ends are connected, and endTrial has run.
func (t *transfer) showStall() {
	tr := &t.trial
	isStalled := tr.state == trialHolding && !tr.proven && t.holdsTwoCounted(tr.message) && !t.window.isPausing()
	if isStalled != tr.isStalled {
		tr.isStalled = isStalled
		t.showState()
	}
}

// deniesAll reports whether the destination denies the only exchange that the pump publishes to.
func (t *transfer) deniesAll() bool {
	for r := range t.aside.unrouted {
		if r.anyKey {
			return t.rules.oneExchange
		}
	}
	return false
}

// consumeFirst starts a consumer with a prefetch of 1. It returns no deliveries if the source can't have a
// trial. A broker that is unlike RabbitMQ may apply the next prefetch to this consumer too. In a stream,
// the next consumer would not continue at the next message; only streams refuse x-priority.
func (c *consumer) consumeFirst() (<-chan amqp091.Delivery, error) {
	if !c.end.isLikeRabbitMQ() {
		return nil, nil
	}
	arguments := amqp091.Table{"x-priority": int32(0)}
	maps.Copy(arguments, c.pump.ConsumerArguments)
	deliveries, err := c.subscribe(c.trialTag("first"), 1, arguments)
	if err == nil || c.Failure() == nil || c.Reason == nil || c.Reason.Code != amqp091.PreconditionFailed {
		return deliveries, err
	}
	c.pump.Cursor.recognize()
	ch, err := c.end.OpenChannel()
	if err == nil {
		c.WatchedChannel = ch
	}
	return nil, err
}

// trialTag returns the tag of a consumer that takes one message.
func (c *consumer) trialTag(nth string) string {
	suffix := " (" + nth + " message)"
	return c.tag[:min(len(c.tag), MaxName-len(suffix))] + suffix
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
	return c.Explain(c.Cancel(former, true))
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
