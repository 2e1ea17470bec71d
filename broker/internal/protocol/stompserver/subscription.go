package stompserver

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// The values of a subscription's header ack.
const ackAuto, ackCumulative, ackIndividual = "auto", "client", "client-individual"

// subscription is the part of a channel that consumes. Its texts are constant once the consumer has started.
type subscription struct {
	id    string // "" if the client gave none
	mode  string
	queue string
	// prefix begins the ids of the messages. It names the session and the channel, so that an ack from an
	// earlier connection or subscription can't settle another message.
	prefix    string
	isTopic   bool
	cancelled atomic.Bool // the broker has ended the consumer
}

// tagOf returns the tag of a subscription's consumer, in RabbitMQ's form.
func tagOf(f *stomp.Frame) string {
	if id, found := f.Header("id"); found {
		return "T_" + string(id)
	}
	return "Q_" + f.Text("destination", "")
}

func (c *connection) subscribe(ctx context.Context, f *stomp.Frame, r receipt) error {
	d, err := c.destinationOf(f)
	if err != nil {
		return err
	}
	tag, mode, options := tagOf(f), f.Text("ack", ackAuto), amqp.Table{}
	_, hasID := f.Header("id")
	prefetch, err := number("prefetch-count", []byte(f.Text("prefetch-count", "0")), 0, 1<<16-1)
	switch old := c.subscriptions[tag]; {
	case err != nil:
		return err
	case mode != ackAuto && mode != ackCumulative && mode != ackIndividual:
		return refuse("Invalid header", "ack %.40q: want auto, client or client-individual", mode)
	case len(tag) > maxName:
		return refuse("Invalid header", "A subscription needs an id of at most %d bytes", maxName-len("T_"))
	case !hasID && d.exchange != "" && wantsDurable(f, false):
		return refuse("Missing Header", "Header 'id' is required for durable subscriptions")
	case old != nil && !old.cancelled.Load():
		return &refusal{message: "Duplicated subscription identifier", detail: "A subscription identified by '" + tag + "' already exists.", fatal: true}
	case old != nil:
		c.dropSubscription(tag)
	}
	if err := cmp.Or(addNumbers(options, f, "x-priority"), addStreamOptions(options, f)); err != nil {
		return err
	}
	ch, err := c.openSubscription(tag, f.Text("id", ""), mode)
	if err != nil {
		return err
	}
	ch.SetPrefetch(uint32(prefetch))
	ch.queue, ch.isTopic = d.key, d.kind == topicKey
	spec := messaging.ConsumerSpec{Tag: tag, NoAck: mode == ackAuto, Arguments: options}
	// An auto-delete queue may vanish between the steps, when a client comes back just after it has left.
	const attempts = 5
	for range attempts {
		err = ch.start(ctx, f, d, spec, r)
		if d.kind == existingQueue || amqp.KindOf(err) != amqp.KindNoQueue {
			break
		}
	}
	if err != nil {
		c.dropSubscription(tag)
	}
	return err
}

// start declares, binds and consumes a subscription's queue.
func (ch *channel) start(ctx context.Context, f *stomp.Frame, d destination, spec messaging.ConsumerSpec, r receipt) (err error) {
	if d.kind != existingQueue {
		ch.queue, err = ch.declare(ctx, f, d)
	}
	if err == nil && d.exchange != "" {
		err = ch.finish(ch.Declarer.Bind(ctx, topology.Binding{Source: d.exchange, Destination: ch.queue, RoutingKey: d.key}, func() {}))
		spec.Source = &messaging.Source{Exchange: d.exchange, Key: d.key}
	}
	spec.Queue = ch.queue
	if err == nil {
		err = ch.finish(ch.Consume(ctx, spec, func(string) { ch.conn.answer(r) }))
	}
	return err
}

func (c *connection) openSubscription(tag, id, mode string) (*channel, error) {
	ch, err := c.openChannel()
	if err == nil {
		ch.id, ch.mode, ch.prefix = id, mode, fmt.Sprintf("%s@@%s.%d@@", tag, c.session, c.opened)
		base.Put(&c.subscriptions, tag, ch)
	}
	return ch, err
}

func (c *connection) dropSubscription(tag string) {
	c.subscriptions[tag].close()
	delete(c.subscriptions, tag)
}

// replyQueue returns the private queue for a destination such as /temp-queue/a. The first call subscribes to it.
func (c *connection) replyQueue(ctx context.Context, destination string) (_ string, err error) {
	tag := "Q_" + destination
	ch := c.subscriptions[tag]
	switch {
	case ch != nil && !ch.cancelled.Load():
		return ch.queue, nil
	case c.State() != messaging.Running: // Nobody will read the reply.
		return destination, nil
	case len(tag) > maxName:
		return "", refuse("Invalid header", "reply-to is longer than %d bytes", maxName-len("Q_"))
	case ch != nil:
		c.dropSubscription(tag)
	}
	if ch, err = c.openSubscription(tag, destination, ackAuto); err != nil {
		return "", err
	}
	ctx = context.WithoutCancel(ctx) // The request must go out, even if its sender has left.
	spec := declare.QueueSpec{Exclusive: true, AutoDelete: true, ForSubscriber: true}
	err = ch.finish(ch.Declarer.DeclareQueue(ctx, spec, func(q declare.QueueInfo) { ch.queue = q.Name }))
	if err == nil {
		err = ch.finish(ch.Consume(ctx, messaging.ConsumerSpec{Queue: ch.queue, Tag: tag, NoAck: true}, func(string) {}))
	}
	return ch.queue, err
}

// unsubscribe requeues the subscription's unacked messages. It deletes the queue of a durable subscription
// to a topic if the frame says durable.
func (c *connection) unsubscribe(ctx context.Context, f *stomp.Frame, r receipt) error {
	tag := tagOf(f)
	ch := c.subscriptions[tag]
	switch {
	case tag == "Q_":
		return refuse("Missing destination or id", "UNSUBSCRIBE must include a 'destination' or 'id' header")
	case ch == nil:
		return refuse("No subscription found", "UNSUBSCRIBE must refer to an existing subscription.\nSubscription to %.255q not found.\n", tag[2:])
	case ch.isTopic && wantsDurable(f, false):
		ch.Cancel(tag, false)
		ch.Await()
		if err := ch.finish(ch.Declarer.DeleteQueue(ctx, ch.queue, false, false, func(uint32) {})); err != nil {
			return err
		}
	}
	c.dropSubscription(tag)
	c.answer(r)
	return nil
}

// settlement is an ACK or a NACK.
type settlement struct {
	of  *channel
	tag uint64
	to  messaging.Outcome
}

// settle handles ACK and NACK.
func (c *connection) settle(_ context.Context, f *stomp.Frame, r receipt) error {
	s, err := c.settlementOf(f)
	if err != nil {
		return err
	}
	if _, isInTransaction := f.Header("transaction"); isInTransaction {
		return c.settleAtCommit(f, s, r)
	}
	if err := s.apply(); err != nil {
		return err
	}
	return c.confirm(r)
}

func (c *connection) settlementOf(f *stomp.Frame) (s settlement, err error) {
	header := "message-id"
	if c.parser.Version == stomp.V12 {
		header = "id"
	}
	value, found := f.Header(header)
	if !found {
		return s, refuse("Missing header", "%q must include the %q header\n", f.Command, header)
	}
	id := string(value)
	last := strings.LastIndex(id, "@@")
	first := strings.LastIndex(id[:max(last, 0)], "@@")
	if first >= 0 {
		s.tag, err = strconv.ParseUint(id[last+2:], 10, 64)
	}
	if s.tag == 0 || err != nil {
		return s, refuse("Invalid header", "%q must include a valid %q header\n", f.Command, header)
	}
	if s.of = c.subscriptions[id[:first]]; s.of == nil || s.of.prefix != id[:last+2] {
		return s, refuse("Subscription not found", "Message with id %.400q has no subscription", id)
	}
	switch {
	case string(f.Command) == "ACK":
		s.to = messaging.Acked
	case flag(f, "requeue", c.server.NackRequeues):
		s.to = messaging.Nacked
	default:
		s.to = messaging.Rejected
	}
	return s, nil
}

func (s settlement) apply() error {
	if !s.of.IsOpen() {
		return refuse("Subscription not found", "The subscription has ended, so its message is back in the queue")
	}
	return s.of.Settle(s.tag, s.of.mode == ackCumulative, s.to)
}
