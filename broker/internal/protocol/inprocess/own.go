package inprocess

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ErrRefused is wrapped by Store if the exchange or a queue has refused the message.
var ErrRefused = errors.New("the message is refused")

var errCancelled = errors.New("the broker has cancelled the consumer")

// Work describes a connection of the broker itself. It has all rights, and no limit on connections applies to it.
type Work struct {
	Vhost string
	// Protocol and Purpose name the connection in lists.
	Protocol, Purpose string
	CountsAs          string // see messaging.Client
	// Recipient takes the deliveries of Consume. With a recipient, the client must not call Publish or Get.
	Recipient Recipient
}

// Recipient takes deliveries on the connection's writer, so it must not block.
type Recipient interface {
	// Take must copy all that it keeps of the delivery.
	Take(*messaging.Delivery)
	// Flush follows each batch of deliveries.
	Flush()
}

// Open connects for the broker's own work. The client gives up when ctx ends. The caller must call Close.
func Open(ctx context.Context, service *messaging.Service, w Work) (*Client, error) {
	out := &output{remote: inProcess, protocol: w.Protocol, recipient: w.Recipient}
	unique := &net.UnixAddr{Name: w.Purpose + " " + rand.Text()[:8]}
	c, err := connect(ctx, service, out, messaging.Client{
		Name: messaging.ConnectionName(inProcess, unique), Log: slog.New(slog.DiscardHandler),
		User: users.Operator, Vhost: w.Vhost, InProcess: true, Essential: true, HearsCancels: true, PromisesAll: true,
		ClientID:   w.Purpose, // The broker chooses the producers' names, as for an MQTT client.
		Properties: amqp.Table{"connection_name": w.Purpose}, CountsAs: w.CountsAs,
	})
	if err != nil {
		return nil, err
	}
	if err := c.openChannel(); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// Close ends a connection of Open, and waits until its exclusive queues are deleted.
func (c *Client) Close() {
	c.unwatch()
	c.conn.End(nil, func() {})
}

// Store publishes a message, and waits until its queues have stored it. No alarm holds it up, so use it only for a
// message that the broker has accepted earlier. The caller must have checked the sizes of the key and the properties.
// For the last argument, see messaging.Publisher.SetRetained.
//
// Store returns ErrNotConfirmed if the message is in doubt, and wraps ErrRefused after a refusal.
func (c *Client) Store(exchange, key []byte, properties amqp.RawProperties, body []byte, retained bool, find messaging.Finder) error {
	var outcome error = ErrNotConfirmed
	_ = c.do(nil, func() error { // Its error would only say that the connection has ended, before or after the outcome.
		outcome = c.store(exchange, key, properties, body, retained, find)
		return nil
	})
	return outcome
}

func (c *Client) store(exchange, key []byte, properties amqp.RawProperties, body []byte, retained bool, find messaging.Finder) error {
	err := c.channel.Publisher.BeginPublish(exchange, key, false)
	if err == nil {
		c.channel.Publisher.SetRetained(retained)
		c.channel.Publisher.SetFinder(find)
		err = c.addContent(properties, body)
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrRefused, err)
	}
	unrefreshed := c.conn.TakeUnrefreshed()
	if !c.conn.AwaitStored() || unrefreshed {
		return ErrNotConfirmed
	}
	if c.conn.TakeRefused() {
		return fmt.Errorf("%w by a queue", ErrRefused)
	}
	return nil
}

// Consume passes a queue's messages to the recipient, without acks. The caller must then call Attend.
func (c *Client) Consume(queue string) error {
	spec := messaging.ConsumerSpec{Queue: queue, NoAck: true}
	return c.do(check(nil, queue), func() error { return c.channel.Consume(c.requests, spec, func(string) {}) })
}

// Attend does a reader's work for the consumer. It returns when the connection fails or loses its consumer, or
// when the given channel is closed.
func (c *Client) Attend(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-c.requests.Done():
			return
		case <-c.out.interrupts:
		}
		if c.conn.State() != messaging.Running {
			return
		}
		c.conn.CPUSlot().Begin()
		c.conn.Attend()
		c.conn.CPUSlot().End()
	}
}
