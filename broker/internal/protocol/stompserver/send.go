package stompserver

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// send handles SEND. The receipt is the message's confirm.
func (c *connection) send(ctx context.Context, f *stomp.Frame, r receipt) error {
	d, err := c.destinationOf(f)
	if err != nil {
		return err
	}
	ch, err := c.channelFor(f, r)
	if ch == nil {
		return err
	}
	properties, err := c.propertiesOf(ctx, f)
	if err != nil {
		return err
	}
	exchange, key := []byte(d.exchange), []byte(d.key)
	if d.kind == declaredQueue {
		// Unlike RabbitMQ, the broker declares the queue whenever it is missing, and so drops no message after
		// a deletion. A client that has sent its message and left still needs the queue.
		routed, err := ch.Publisher.IsRouted(exchange, key)
		if err == nil && !routed {
			_, err = ch.declare(context.WithoutCancel(ctx), f, d)
		}
		if err != nil {
			return err
		}
	}
	if err := ch.Publisher.BeginPublish(exchange, key, false); err != nil {
		return err
	}
	if ch == c.confirmed {
		c.receipts.Add(r)
	} else if r.wanted {
		ch.keep(deferred{receipt: r})
	}
	if err := ch.Publisher.SetProperties(properties, uint64(len(f.Body)+f.Rest)); err != nil {
		return err
	}
	c.receiving = ch
	return c.addBody(f)
}

func (ch *channel) takesMessages() bool { return ch.IsOpen() || ch.TakesLatePublishes() }

func (c *connection) addBody(f *stomp.Frame) error {
	if ch := c.receiving; len(f.Body) > 0 && ch != nil && ch.takesMessages() {
		return ch.Publisher.AddBody(f.Body)
	}
	return nil
}

// channelFor returns the channel for a SEND. It returns nil for a message that comes too late, and whose
// sender will miss an answer.
func (c *connection) channelFor(f *stomp.Frame, r receipt) (ch *channel, err error) {
	_, isInTransaction := f.Header("transaction")
	switch {
	case c.State() != messaging.Running && (isInTransaction || r.wanted):
		return nil, nil
	case isInTransaction:
		return c.transactionOf(f)
	case !r.wanted:
		return c.plain, nil
	case c.confirmed == nil:
		if c.confirmed, err = c.openChannel(); err == nil {
			err = c.confirmed.EnableConfirms()
		}
	}
	return c.confirmed, err
}

// receipt is a frame's wish for an answer.
type receipt struct {
	id     string
	wanted bool
}
