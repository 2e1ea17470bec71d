package testcluster

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	dialTime = 30 * time.Second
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

// client returns a client whose random choices follow from the load's seed and the given number.
func (l *Load) client(b *Broker, queue string, number uint64) client {
	random := rand.New(rand.NewPCG(l.config.Seed, number))
	return client{load: l, broker: b, queue: queue, meter: &meter{timeline: l.cluster.Timeline}, random: random}
}

// work is what a client does on a connection. The last argument is the connection's number in the ledger.
type work func(context.Context, *amqp091.Connection, *amqp091.Channel, int32) error

// run repeatedly connects and passes the connection to the callback, until ctx ends.
func (c *client) run(ctx context.Context, session work) {
	for ctx.Err() == nil {
		_ = c.connect(ctx, session) // The timeline and the ledger have the errors that matter.
		if base.Sleep(ctx, redial) != nil {
			return
		}
	}
}

func (c *client) connect(ctx context.Context, session work) error {
	connection, err := c.broker.Dial(amqp091.Config{Heartbeat: clientHeartbeat})
	if err != nil {
		return err
	}
	hangUp := context.AfterFunc(ctx, func() { _ = connection.CloseDeadline(time.Now().Add(time.Second)) })
	defer func() {
		if hangUp() {
			_ = connection.CloseDeadline(time.Now().Add(time.Second)) // It may be broken already.
		}
	}()
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	if _, err := channel.QueueDeclare(c.queue, true, false, false, false, c.load.config.Arguments); err != nil {
		if why := err.Error(); why != c.refused {
			c.refused = why
			c.load.cluster.Timeline.Note("a client can't declare its queue on %s: %v", c.broker.Name, err)
		}
		return err
	}
	number := c.load.cluster.Ledger.connected(c.broker.index)
	err = session(ctx, connection, channel, number)
	if ctx.Err() == nil && err != nil {
		c.load.cluster.Timeline.Note("a client lost its connection to %s: %v", c.broker.Name, err)
		c.load.cluster.Ledger.disconnected(number)
	}
	return err
}

func (c *client) consume(ctx context.Context, channel *amqp091.Channel) (<-chan amqp091.Delivery, error) {
	if err := channel.Qos(prefetch, 0, false); err != nil {
		return nil, err
	}
	return channel.ConsumeWithContext(ctx, c.queue, "", false, false, false, false, nil)
}

var errClosed = errors.New("connection is closed")

// publisher publishes at a fixed rate, with a limited window of unconfirmed messages.
type publisher struct {
	client
	number int
	rate   int // messages a second
	size   int // mean body size in bytes
	limit  int // If this is not 0, a session ends after so many confirms, or at a nack.
	// Closing this channel stops the publishing. The publisher then only waits for confirms.
	quiet <-chan struct{}
}

func (p *publisher) session(ctx context.Context, connection *amqp091.Connection, channel *amqp091.Channel, number int32) error {
	if err := channel.Confirm(false); err != nil {
		return err
	}
	config := p.load.config
	confirms := channel.NotifyPublish(make(chan amqp091.Confirmation, config.Window))
	closed := connection.NotifyClose(make(chan *amqp091.Error, 1))
	interval := time.Second / time.Duration(p.rate)
	timer := time.NewTimer(0)
	defer timer.Stop()
	var window []message // unconfirmed messages, in order of tag
	due := time.Now()
	quiet, stopped := p.quiet, false
	for sent, answered := 0, 0; p.limit == 0 || answered < p.limit; {
		tick := timer.C
		if len(window) >= config.Window || stopped || (p.limit > 0 && sent == p.limit) {
			tick = nil
		}
		select {
		case <-tick:
			m := p.load.cluster.Ledger.publish(p.number, number)
			window, sent = append(window, m), sent+1
			size := bodyHead + p.random.IntN(max(2*p.size-bodyHead, 1))
			err := channel.PublishWithContext(ctx, "", p.queue, false, false,
				amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: m.encode(size)})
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
			window, answered = p.take(window, c), answered+1
			if p.limit > 0 && !c.Ack {
				return errors.New("a message was nacked")
			}
		case reason := <-closed:
			return p.drain(confirms, window, closeError(reason))
		case <-quiet:
			quiet, stopped = nil, true
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func closeError(reason *amqp091.Error) error {
	if reason == nil {
		return errClosed
	}
	return reason
}

// take records a confirm. The client library delivers confirms in order of tag.
func (p *publisher) take(window []message, c amqp091.Confirmation) []message {
	published := p.load.cluster.Ledger.confirm(window[0], c.Ack)
	if c.Ack {
		p.meter.eventAfter(published)
	}
	return window[1:]
}

// drain records the confirms that arrived before the connection closed.
func (p *publisher) drain(confirms <-chan amqp091.Confirmation, window []message, reason error) error {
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

func (c *consumer) session(ctx context.Context, _ *amqp091.Connection, channel *amqp091.Channel, number int32) error {
	deliveries, err := c.consume(ctx, channel)
	if err != nil {
		return err
	}
	var held []amqp091.Delivery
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
