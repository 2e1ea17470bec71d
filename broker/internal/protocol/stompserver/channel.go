package stompserver

import (
	"math"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// channel is a subscription, a transaction, or a way for messages.
type channel struct {
	*messaging.Channel
	conn   *connection
	number uint16
	transport.Requests
	subscription
	transaction
}

func (c *connection) openChannel() (ch *channel, err error) {
	if len(c.numbers) == math.MaxUint16 {
		return nil, amqp.NotAllowed("a connection may have at most %d subscriptions and transactions", math.MaxUint16)
	}
	for c.opened++; uint16(c.opened) == 0 || c.numbers[uint16(c.opened)]; {
		c.opened++
	}
	ch = &channel{conn: c, number: uint16(c.opened)}
	if ch.Channel, err = c.OpenChannel(ch.number, sink{ch: ch}); err != nil {
		return nil, err
	}
	base.Put(&c.numbers, ch.number, true)
	return ch, nil
}

// finish takes the result of a request's method, waits for the request, and returns its error.
func (ch *channel) finish(err error) error { return ch.Finish(ch.Channel, err) }

// close requeues the channel's unacked messages, and frees it.
func (ch *channel) close() {
	ch.Close(func(dst []byte) []byte { return dst })
	ch.Await()
	ch.Forget()
	delete(ch.conn.numbers, ch.number)
}
