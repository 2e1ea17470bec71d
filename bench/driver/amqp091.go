package driver

import (
	"context"
	"errors"
	"fmt"
	"sync"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// AMQP091 is the Driver that uses github.com/rabbitmq/amqp091-go.
type AMQP091 struct{}

// channel is an AMQP connection with one channel. A goroutine watches both for failures.
type channel struct {
	conn    *amqp091.Connection
	ch      *amqp091.Channel
	failed  chan error
	once    sync.Once
	closed  chan struct{}  // closed when Close is called; later failures are ignored
	running sync.WaitGroup // the watching goroutine, and the one for confirms or deliveries
}

// Dial opens a connection with one channel, using amqp091-go.
func Dial(url string) (*amqp091.Connection, *amqp091.Channel, error) {
	conn, err := amqp091.Dial(url)
	if err != nil {
		return nil, nil, fmt.Errorf("driver: connect: %w", err)
	}
	ch, err := conn.Channel()
	if err != nil {
		return nil, nil, errors.Join(fmt.Errorf("driver: open channel: %w", err), conn.Close())
	}
	return conn, ch, nil
}

func openChannel(url string) (*channel, error) {
	conn, ch, err := Dial(url)
	if err != nil {
		return nil, err
	}
	c := &channel{conn: conn, ch: ch, failed: make(chan error, 1), closed: make(chan struct{})}
	lost := ch.NotifyClose(make(chan *amqp091.Error, 1))
	c.running.Go(func() {
		select {
		case reason := <-lost:
			if reason != nil {
				c.failed <- fmt.Errorf("driver: channel lost: %w", reason)
			}
		case <-c.closed:
		}
	})
	return c, nil
}

// Failed is part of Publisher and Consumer.
func (c *channel) Failed() <-chan error { return c.failed }

// Close closes the connection and waits for its goroutines.
func (c *channel) Close() error {
	var err error
	c.once.Do(func() {
		close(c.closed)
		err = c.conn.Close()
		c.running.Wait()
		if errors.Is(err, amqp091.ErrClosed) {
			err = nil
		}
	})
	return err
}

type amqpPublisher struct {
	*channel
	to Route
}

// OpenPublisher implements Driver.
func (AMQP091) OpenPublisher(url string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error) {
	c, err := openChannel(url)
	if err != nil {
		return nil, err
	}
	if err := c.ch.Confirm(false); err != nil {
		return nil, errors.Join(fmt.Errorf("driver: confirm.select: %w", err), c.Close())
	}
	// If one confirm from the broker covers several tags, amqp091-go splits it into single confirms.
	confirms := c.ch.NotifyPublish(make(chan amqp091.Confirmation, 1024))
	c.running.Go(func() {
		for confirm := range confirms {
			confirmed(confirm.DeliveryTag, false, confirm.Ack)
		}
	})
	return &amqpPublisher{channel: c, to: to.published()}, nil
}

func (p *amqpPublisher) Publish(persistent bool, body []byte) error {
	message := amqp091.Publishing{ContentType: "application/octet-stream", Body: body}
	if persistent {
		message.DeliveryMode = amqp091.Persistent
	}
	key := p.to.Queue
	if p.to.Topic != "" {
		message.MessageId, key = newEvent(p.to.Topic)
		message.Headers = eventHeaders
	}
	return p.ch.PublishWithContext(context.Background(), p.to.Exchange, key, false, false, message)
}

// Flush does nothing: amqp091-go writes each publish to the socket at once.
func (p *amqpPublisher) Flush() error { return nil }

// OpenConsumer implements Driver.
func (AMQP091) OpenConsumer(url string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error) {
	c, err := openChannel(url)
	if err != nil {
		return nil, err
	}
	if err := c.ch.Qos(prefetch, 0, false); err != nil {
		return nil, errors.Join(fmt.Errorf("driver: qos: %w", err), c.Close())
	}
	deliveries, err := c.ch.Consume(from.Queue, "", false, false, false, false, from.arguments())
	if err != nil {
		return nil, errors.Join(fmt.Errorf("driver: consume: %w", err), c.Close())
	}
	c.running.Go(func() {
		for d := range deliveries {
			deliver(Delivery{Tag: d.DeliveryTag, Redelivered: d.Redelivered, Body: d.Body})
		}
	})
	return c, nil
}

func (c *channel) Ack(tag uint64, multiple bool) error { return c.ch.Ack(tag, multiple) }
