package testcluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	dialTime = 3 * time.Second
	// redial is how long a client waits after a connection failed.
	redial = 20 * time.Millisecond
	// clientHeartbeat is longer than any pause of a broker, so that a client of a paused broker keeps
	// its connection and receives late frames.
	clientHeartbeat = 2 * time.Minute
	prefetch        = 100
	// A consumer delays some acks, so that it always has unacked messages. heldBack limits the number
	// of delayed acks, and ackPause limits the delay.
	heldBack = 8
	ackPause = 20 * time.Millisecond
)

// client is the common part of publishers and consumers. It reconnects to its broker for as long as
// it runs.
type client struct {
	load   *Load
	broker *Broker
	queue  string
	meter  *meter
	random *rand.Rand
	// refused holds the most recent reason why the queue could not be declared.
	refused string
}

// run repeatedly connects and passes the connection to the callback, until ctx ends.
func (c *client) run(ctx context.Context, session func(context.Context, *amqp.Connection, *amqp.Channel, int32) error) {
	for ctx.Err() == nil {
		c.connect(ctx, session)
		if base.Sleep(ctx, redial) != nil {
			return
		}
	}
}

func (c *client) connect(ctx context.Context, session func(context.Context, *amqp.Connection, *amqp.Channel, int32) error) {
	connection, err := c.broker.Dial(amqp.Config{Heartbeat: clientHeartbeat})
	if err != nil {
		return
	}
	hangUp := context.AfterFunc(ctx, func() { _ = connection.CloseDeadline(time.Now().Add(time.Second)) })
	defer func() {
		if hangUp() {
			_ = connection.CloseDeadline(time.Now().Add(time.Second)) // It may be broken already.
		}
	}()
	channel, err := connection.Channel()
	if err != nil {
		return
	}
	if _, err := channel.QueueDeclare(c.queue, true, false, false, false, c.load.config.Arguments); err != nil {
		if why := err.Error(); why != c.refused {
			c.refused = why
			c.load.cluster.Timeline.Note("a client can't declare its queue on %s: %v", c.broker.Name, err)
		}
		return
	}
	number := c.load.cluster.Ledger.connected(c.broker.index)
	err = session(ctx, connection, channel, number)
	if ctx.Err() == nil && err != nil {
		c.load.cluster.Timeline.Note("a client lost its connection to %s: %v", c.broker.Name, err)
		c.load.cluster.Ledger.disconnected(number)
	}
}

var errClosed = errors.New("connection is closed")

// publisher publishes at a fixed rate, with a limited window of unconfirmed messages.
type publisher struct {
	client
	number int
	rate   int // messages a second
	// Closing this channel stops the publishing. The publisher then only waits for confirms.
	quiet <-chan struct{}
}

func (p *publisher) session(ctx context.Context, connection *amqp.Connection, channel *amqp.Channel, number int32) error {
	if err := channel.Confirm(false); err != nil {
		return err
	}
	config := p.load.config
	confirms := channel.NotifyPublish(make(chan amqp.Confirmation, config.Window))
	closed := connection.NotifyClose(make(chan *amqp.Error, 1))
	interval := time.Second / time.Duration(p.rate)
	timer := time.NewTimer(0)
	defer timer.Stop()
	var window []message // unconfirmed messages, in order of tag
	due := time.Now()
	quiet := p.quiet
	for {
		tick := timer.C
		if len(window) >= config.Window || quiet == nil {
			tick = nil
		}
		select {
		case <-tick:
			m := p.load.cluster.Ledger.publish(p.number, number)
			window = append(window, m)
			size := bodyHead + p.random.IntN(max(2*config.Size-bodyHead, 1))
			err := channel.PublishWithContext(ctx, "", p.queue, false, false,
				amqp.Publishing{DeliveryMode: amqp.Persistent, Body: m.encode(size)})
			if err != nil {
				return p.drain(confirms, window, err)
			}
			// Don't publish a burst to catch up after a stall.
			if due = due.Add(interval); time.Since(due) > 10*interval {
				due = time.Now()
			}
			timer.Reset(time.Until(due))
		case c, ok := <-confirms:
			if !ok {
				return errClosed
			}
			window = p.take(window, c)
		case reason := <-closed:
			return p.drain(confirms, window, closeError(reason))
		case <-quiet:
			quiet = nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

func closeError(reason *amqp.Error) error {
	if reason == nil {
		return errClosed
	}
	return reason
}

// take records a confirm. The client library delivers confirms in order of tag.
func (p *publisher) take(window []message, c amqp.Confirmation) []message {
	published := p.load.cluster.Ledger.confirm(window[0], c.Ack)
	if c.Ack {
		p.meter.eventAfter(published)
	}
	return window[1:]
}

// drain records the confirms that arrived before the connection closed.
func (p *publisher) drain(confirms <-chan amqp.Confirmation, window []message, reason error) error {
	timeout := time.NewTimer(time.Second)
	defer timeout.Stop()
	for {
		select {
		case c, ok := <-confirms:
			if !ok {
				return reason
			}
			window = p.take(window, c)
		case <-timeout.C:
			return reason
		}
	}
}

// consumer acks half of its deliveries immediately, and the rest a little later.
type consumer struct{ client }

func (c *consumer) session(ctx context.Context, _ *amqp.Connection, channel *amqp.Channel, number int32) error {
	if err := channel.Qos(prefetch, 0, false); err != nil {
		return err
	}
	deliveries, err := channel.ConsumeWithContext(ctx, c.queue, "", false, false, false, false, nil)
	if err != nil {
		return err
	}
	var held []amqp.Delivery
	late := time.NewTicker(ackPause)
	defer late.Stop()
	for {
		select {
		case d, ok := <-deliveries:
			if !ok {
				return errClosed
			}
			c.meter.event()
			c.load.cluster.Ledger.deliver(number, d.Body, d.Redelivered)
			if c.random.IntN(2) == 0 {
				held = append(held, d)
				if len(held) < heldBack {
					continue
				}
				d, held = held[0], held[1:]
			}
			if err := d.Ack(false); err != nil {
				return err
			}
		case <-late.C:
			for _, d := range held {
				if err := d.Ack(false); err != nil {
					return err
				}
			}
			held = held[:0]
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
