package dashboards

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

const (
	smallBody, largeBody = 50, 5000
	waiting, held        = 7, 5 // how many messages stay ready, and how many stay unacknowledged
)

// load runs a mix of operations on all brokers and counts the operations.
type load struct {
	mu      sync.Mutex
	counted map[string]int
	history []moment
}

type moment struct {
	at      time.Time
	counted map[string]int
}

func (l *load) count(what string, n int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.counted[what] += n
}

// rates returns each counter's rate per second between two times.
func (l *load) rates(from, to time.Time) map[string]float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	rates := make(map[string]float64)
	before, after := l.momentAt(from), l.momentAt(to)
	for what, n := range after.counted {
		rates[what] = float64(n-before.counted[what]) / after.at.Sub(before.at).Seconds()
	}
	return rates
}

// momentAt returns the last sample before t, or else the first sample. REQUIRES: mu held.
func (l *load) momentAt(t time.Time) moment {
	found := l.history[0]
	for _, m := range l.history {
		if m.at.Before(t) {
			found = m
		}
	}
	return found
}

// remember samples the counters until ctx ends.
func (l *load) remember(ctx context.Context) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		l.mu.Lock()
		counted := make(map[string]int, len(l.counted))
		for what, n := range l.counted {
			counted[what] = n
		}
		l.history = append(l.history, moment{time.Now(), counted})
		l.mu.Unlock()
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}

// client is the part of the load that connects to one broker.
type client struct {
	*load
	url                  string
	confirming, plain    *amqp091.Channel
	work, auto, polled   string // names of queues
	again, both, nowhere string // the name of a queue, the name of an exchange, and an unused name
}

// open connects to the broker and starts consumers.
func (l *load) open(t *testing.T, i int, url string) *client {
	connection, err := amqp091.Dial(url)
	must(t, err)
	t.Cleanup(func() { connection.Close() })
	channel := func() *amqp091.Channel {
		ch, err := connection.Channel()
		must(t, err)
		return ch
	}
	name := func(what string) string { return fmt.Sprint(what, i) }
	c := &client{
		load: l, url: url, confirming: channel(), plain: channel(),
		work: name("work"), auto: name("auto"), polled: name("polled"), again: name("again"), both: name("both"), nowhere: name("nowhere"),
	}
	consuming := channel()
	for _, q := range []string{c.work, c.auto, c.polled, c.again} {
		_, err = consuming.QueueDeclare(q, true, false, false, false, nil)
		must(t, err)
	}
	must(t, consuming.ExchangeDeclare(c.both, "fanout", true, false, false, false, nil))
	must(t, consuming.QueueBind(c.work, "", c.both, false, nil))
	must(t, consuming.QueueBind(c.auto, "", c.both, false, nil))
	must(t, c.confirming.Confirm(false))
	for _, q := range []string{c.work, c.auto, c.again} {
		deliveries, err := consuming.Consume(q, "", q == c.auto, false, false, false, nil)
		must(t, err)
		go c.consume(deliveries, q == c.auto, q == c.again)
	}
	return c
}

var must = testsupport.Must

// consume acks deliveries. If the last argument is true, it first requeues each message once.
func (c *client) consume(deliveries <-chan amqp091.Delivery, noAck, twice bool) {
	for d := range deliveries {
		c.count("delivered", 1)
		if d.Redelivered {
			c.count("redelivered", 1)
		}
		switch {
		case noAck:
			c.count("delivered without ack", 1)
		case twice && !d.Redelivered:
			c.count("delivered with ack", 1)
			_ = d.Nack(false, true) // Fails when the connection closes at the end.
		default:
			c.count("delivered with ack", 1)
			c.count("acknowledged", 1)
			_ = d.Ack(false)
		}
	}
}

// run repeats its mix of operations until ctx ends.
func (c *client) run(ctx context.Context) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		if err := errors.Join(c.publish(ctx), c.get(), c.declare(), c.connect()); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (c *client) publish(ctx context.Context) error {
	send := func(ch *amqp091.Channel, exchange, key string, mandatory bool, size int) error {
		c.count("published", 1)
		c.count("bytes", size)
		if size == smallBody {
			c.count("small", 1)
		}
		return ch.PublishWithContext(ctx, exchange, key, mandatory, false, amqp091.Publishing{Body: make([]byte, size)})
	}
	for range 3 {
		c.count("published", 1)
		c.count("small", 1)
		c.count("bytes", smallBody)
		confirm, err := c.confirming.PublishWithDeferredConfirm(c.both, "", false, false, amqp091.Publishing{Body: make([]byte, smallBody)})
		if err != nil {
			return err
		}
		c.count("routed", 2)
		if confirm.Wait() {
			c.count("confirmed", 1)
		}
	}
	c.count("routed", 4)
	c.count("returned", 1)
	c.count("dropped", 1)
	err := errors.Join(
		send(c.plain, "", c.auto, false, largeBody), send(c.plain, "", c.again, false, largeBody),
		send(c.plain, "", c.polled, false, largeBody), send(c.plain, "", c.polled, false, smallBody),
		send(c.plain, "", c.nowhere, true, smallBody), send(c.plain, "", c.nowhere, false, smallBody),
	)
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *client) get() error {
	for _, noAck := range []bool{true, false, false} {
		d, found, err := c.plain.Get(c.polled, noAck)
		switch {
		case err != nil:
			return err
		case !found:
			c.count("got nothing", 1)
			continue
		case noAck:
			c.count("got without ack", 1)
		default:
			c.count("got with ack", 1)
			c.count("acknowledged", 1)
			if err := d.Ack(false); err != nil {
				return err
			}
		}
		c.count("delivered", 1)
	}
	return nil
}

func (c *client) declare() error {
	for range 2 {
		c.count("declared", 1)
		if _, err := c.plain.QueueDeclare(c.nowhere+" yet", false, false, false, false, nil); err != nil {
			return err
		}
	}
	c.count("created", 1)
	c.count("deleted", 1)
	_, err := c.plain.QueueDelete(c.nowhere+" yet", false, false, false)
	return err
}

func (c *client) connect() error {
	connection, err := amqp091.Dial(c.url)
	if err != nil {
		return err
	}
	ch, err := connection.Channel()
	if err != nil {
		return err
	}
	c.count("published", 1)
	c.count("small", 1)
	c.count("bytes", smallBody)
	c.count("dropped", 1)
	err = ch.Publish("", c.nowhere, false, false, amqp091.Publishing{Body: make([]byte, smallBody)})
	c.count("connections opened", 1)
	c.count("channels opened", 1)
	c.count("channels closed", 1)
	c.count("connections closed", 1)
	return errors.Join(err, connection.Close())
}
