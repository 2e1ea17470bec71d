package answers

import (
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/pumps"
)

const (
	// prefetch limits the messages of one inbox that the relay holds in memory.
	prefetch = 32
	// maxHeld limits the bytes of all those messages of a side. The relay stops reading at half of that. But it
	// must read on to get the answer to a call, and then it drops the messages beyond the limit.
	maxHeld = 2 * pumps.MaxHeld
	// callRoom keeps the connection reading during a call.
	callRoom = 1 << 30
)

// connection is a connection of the relay, with the inboxes that it owns. It has at most three channels,
// however many inboxes there are. A refused declare or publish closes only its own channel.
type connection struct {
	end                              *pumps.End
	declaring, publishing, consuming *amqp091.Channel // each is nil until it is needed
	inboxes                          map[string]*inbox
	// refused holds when the broker last refused to declare an inbox, by the inbox's name.
	refused map[string]time.Time
	// blocked is set while an alarm keeps the broker from reading this connection.
	blocked atomic.Bool
}

func newConnection(end *pumps.End) *connection {
	c := &connection{end: end, declaring: end.Channel, inboxes: map[string]*inbox{}, refused: map[string]time.Time{}}
	notices := end.Connection.NotifyBlocked(make(chan amqp091.Blocking, 1))
	go func() {
		for notice := range notices { // The channel closes with the connection.
			c.blocked.Store(notice.Active)
		}
		c.blocked.Store(false)
	}()
	return c
}

func (c *connection) isBroken() bool {
	return c.end.Connection.IsClosed() || (c.consuming != nil && c.consuming.IsClosed())
}

// reopen makes *ch an open channel.
func (c *connection) reopen(ch **amqp091.Channel) (err error) {
	if *ch == nil || (*ch).IsClosed() {
		*ch, err = c.end.Connection.Channel()
	}
	return err
}

// declare runs a call that the broker may refuse.
func (c *connection) declare(f func(*amqp091.Channel) error) error {
	if err := c.reopen(&c.declaring); err != nil {
		return err
	}
	err := f(c.declaring)
	if err != nil {
		_ = c.declaring.Close() // A refusal has closed the channel already.
		c.declaring = nil
	}
	return err
}

func (c *connection) consume(queue string) (<-chan amqp091.Delivery, error) {
	if c.consuming == nil {
		if err := c.reopen(&c.consuming); err != nil {
			return nil, err
		}
		if err := c.consuming.Qos(prefetch, 0, false); err != nil {
			return nil, err
		}
	}
	return c.consuming.Consume(queue, "", false, false, false, false, nil)
}
