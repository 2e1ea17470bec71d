// Package trips has single steps of a client whose time depends on the round trips between brokers. A simulation
// counts them in virtual time, and measurements take them beside RabbitMQ and beside other builds.
package trips

import (
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"github.com/rabbitmq/amqp091-go"
)

// Queue is the quorum queue that the steps use. The caller finds out which broker leads it.
const Queue = "trips"

const exchange = "amq.topic"

// Window is how many publishes the steps "…, in bulk" leave unconfirmed. Each sends bulkWindows times as many.
const (
	Window      = 100
	bulkWindows = 5
)

// step is something that a client waits for.
type step struct {
	Name string
	// Messages is 0 unless the step's figure is the number of messages in a round trip.
	Messages int

	prepare, do func(*client) error
}

// Steps lists all steps.
var Steps = []step{
	{Name: "confirm by name", do: func(c *client) error { return c.publish("", Queue, 1) }},
	{Name: "confirm through an exchange", do: func(c *client) error { return c.publish(exchange, Queue, 1) }},
	{Name: "confirm of an idempotent producer", prepare: (*client).number, do: func(c *client) error { return c.publish(exchange, Queue, 1) }},
	{Name: "from a publish to its consumer", prepare: (*client).consume, do: (*client).passMessage},
	{Name: "confirm to an own exclusive queue", prepare: (*client).declareOwn, do: func(c *client) error { return c.publish("", c.own, 1) }},
	{Name: "redeclare a quorum queue", do: (*client).declare},
	{Name: "declare a quorum queue passively", do: (*client).find},
	{Name: "get from an empty quorum queue", do: (*client).getNothing},
	{Name: "redeclare a binding", do: (*client).bind},
	{Name: "declare an exclusive queue", do: (*client).declareOwn},
	{Name: "by name, in bulk", Messages: bulkWindows * Window, do: func(c *client) error { return c.publish("", Queue, bulkWindows*Window) }},
	{Name: "through an exchange, in bulk", Messages: bulkWindows * Window, do: func(c *client) error { return c.publish(exchange, Queue, bulkWindows*Window) }},
}

// Prepare declares and binds the queue.
func Prepare(connection *amqp091.Connection) error {
	channel, err := connection.Channel()
	if err != nil {
		return err
	}
	c := &client{channel: channel}
	return errors.Join(c.declare(), c.bind(), channel.Close())
}

// Time repeats the step on a new channel, and returns the median time.
func (s step) Time(connection *amqp091.Connection, repeats int) (time.Duration, error) {
	channel, err := connection.Channel()
	if err != nil {
		return 0, err
	}
	c := &client{channel: channel}
	_, err = channel.QueuePurge(Queue, false)
	err = errors.Join(err, channel.Confirm(false))
	if s.prepare != nil {
		err = errors.Join(err, s.prepare(c))
	}
	times := make([]time.Duration, repeats)
	for i := 0; i < repeats && err == nil; i++ {
		began := time.Now()
		err = s.do(c)
		times[i] = time.Since(began)
	}
	slices.Sort(times)
	return times[repeats/2], errors.Join(err, channel.Close())
}

type client struct {
	channel       *amqp091.Channel
	own, producer string
	deliveries    <-chan amqp091.Delivery
}

func (c *client) declare() error {
	_, err := c.channel.QueueDeclare(Queue, true, false, false, false, amqp091.Table{"x-queue-type": "quorum"})
	return err
}

func (c *client) find() error {
	_, err := c.channel.QueueDeclarePassive(Queue, true, false, false, false, nil)
	return err
}

func (c *client) getNothing() error {
	_, found, err := c.channel.Get(Queue, false)
	if found {
		return errors.New("the purged queue has a message")
	}
	return err
}

func (c *client) bind() error { return c.channel.QueueBind(Queue, Queue, exchange, false, nil) }

func (c *client) declareOwn() error {
	c.own = rand.Text()
	_, err := c.channel.QueueDeclare(c.own, false, false, true, false, nil)
	return err
}

func (c *client) number() error {
	c.producer = rand.Text()
	return nil
}

func (c *client) consume() (err error) {
	c.deliveries, err = c.channel.Consume(Queue, "", false, false, false, false, nil)
	return err
}

func (c *client) passMessage() error {
	if _, err := c.send(exchange, Queue); err != nil {
		return err
	}
	if _, open := <-c.deliveries; !open {
		return errors.New("the broker has ended the consumer")
	}
	return nil
}

func (c *client) send(exchange, key string) (*amqp091.DeferredConfirmation, error) {
	m := amqp091.Publishing{DeliveryMode: amqp091.Persistent, Body: make([]byte, 100)}
	if c.producer != "" {
		m.Headers = amqp091.Table{"x-producer": c.producer, "x-producer-sequence": int64(c.channel.GetNextPublishSeqNo())}
	}
	return c.channel.PublishWithDeferredConfirm(exchange, key, true, false, m)
}

// publish sends messages, at most Window ahead of their confirms, and waits for all confirms.
func (c *client) publish(exchange, key string, messages int) error {
	var confirms []*amqp091.DeferredConfirmation
	for confirmed := range messages {
		for len(confirms) < min(confirmed+Window, messages) {
			confirm, err := c.send(exchange, key)
			if err != nil {
				return err
			}
			confirms = append(confirms, confirm)
		}
		if !confirms[confirmed].Wait() {
			return errors.New("a publish was not confirmed")
		}
	}
	return nil
}
