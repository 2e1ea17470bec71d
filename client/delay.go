package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"strconv"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

const (
	// maxDelay is the longest delay. Delayed messages wait in a queue (see waitingRoom), and this limit
	// keeps that queue's expiry time (Queue.Expires) below RabbitMQ's maximum of 2^32 ms.
	maxDelay = 47 * 24 * time.Hour
	// The broker deletes a waiting room, with its messages, once the room's delay plus roomSpare has
	// passed since any client last declared the room. A producer declares the room again if the last
	// declaration is older than roomFresh. So a message is safe as long as it takes no more than
	// roomSpare - roomFresh to reach the room.
	roomSpare = 24 * time.Hour
	roomFresh = 10 * time.Minute
	// roomPrefix is the prefix of the names of waiting rooms.
	roomPrefix = "mirrormq.delayed."
	// delayBits is the number of significant bits to which a delay is rounded. Without rounding there
	// could be one room per millisecond.
	delayBits = 7
)

// waitingRoom holds the delayed messages for one exchange and one delay. It consists of a fanout
// exchange, which preserves routing keys, and a queue bound to it. The queue has the delay as its
// TTL and dead-letters to the target exchange. Each delay needs its own room, because brokers
// expire messages only at the head of a queue.
type waitingRoom struct {
	exchange string
	delay    time.Duration // whole milliseconds, rounded up
}

// roomOf returns the waiting room for a delay. Rounding up adds less than 1/64 to the delay.
func roomOf(exchange string, delay time.Duration) waitingRoom {
	ms := uint64((delay + time.Millisecond - 1) / time.Millisecond)
	if drop := bits.Len64(ms) - delayBits; drop > 0 {
		step := uint64(1) << drop
		ms = (ms + step - 1) / step * step
	}
	return waitingRoom{exchange, time.Duration(ms) * time.Millisecond}
}

// name returns the name that the room's exchange and queue share.
func (r waitingRoom) name() string {
	name := roomPrefix + strconv.FormatInt(r.delay.Milliseconds(), 10)
	if r.exchange != "" {
		name += "." + r.exchange
	}
	return name
}

// declare creates the room. It fails if the target exchange is missing, because the broker would
// then drop the messages after their delay.
func (r waitingRoom) declare(ch *amqp091.Channel) error {
	if r.exchange != "" {
		if err := ch.ExchangeDeclarePassive(r.exchange, "", true, false, false, false, nil); err != nil {
			return err
		}
	}
	queue := Queue{Name: r.name(), TTL: r.delay, Expires: r.delay + roomSpare, DeadLetter: &DeadLetter{Exchange: r.exchange}}
	if strings.HasPrefix(r.exchange, retryPrefix) {
		// Only such a queue of RabbitMQ keeps a dead letter until its target has confirmed it. The other
		// rooms must keep their arguments, because they exist already.
		queue.Type, queue.Overflow = QuorumQueue, RejectPublish
		queue.Arguments = Headers{"x-dead-letter-strategy": "at-least-once"}
	}
	for _, item := range []Declaration{
		// Declare the queue first, to restart its expiry timer. If the queue expired during the next
		// steps, the exchange would be auto-deleted.
		queue,
		Exchange{Name: r.name(), Kind: amqp091.ExchangeFanout, AutoDelete: true},
		Binding{Exchange: r.name(), Queue: r.name()},
	} {
		if err := item.declare(ch); err != nil {
			return err
		}
	}
	return nil
}

// opened records when and on which connection a room was declared.
type opened struct {
	over *session
	at   time.Time
}

// delay redirects a message with a Delay to its waiting room.
func (p *Producer) delay(ctx context.Context, m *Message) error {
	if m.Delay == 0 {
		return nil
	}
	room := roomOf(m.Exchange, m.Delay)
	if len(room.name()) > maxShort {
		return invalid("Exchange %q: its name is too long for a message with a Delay", m.Exchange)
	}
	if err := p.openRoom(ctx, room); err != nil {
		return err
	}
	m.Exchange, m.Delay, m.Headers = room.name(), 0, withoutDeaths(m.Headers)
	return nil
}

// withoutDeaths returns the headers without the dead-letter history that a consumed message may
// carry. With that history, a broker could conclude that the delayed message is in a dead-letter
// cycle, and drop it.
func withoutDeaths(headers Headers) Headers {
	if _, dead := headers["x-death"]; !dead {
		return headers
	}
	headers = maps.Clone(headers)
	maps.DeleteFunc(headers, func(name string, _ any) bool {
		return name == "x-death" || strings.HasPrefix(name, "x-first-death-") || strings.HasPrefix(name, "x-last-death-")
	})
	return headers
}

// openRoom declares the room if needed. It gives up when ctx ends or the producer's Timeout expires.
func (p *Producer) openRoom(ctx context.Context, room waitingRoom) error {
	if p.client.isOpen(room) {
		return nil
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if p.config.Timeout > 0 {
		timer := time.AfterFunc(p.config.Timeout, func() { cancel(ErrTimeout) })
		defer timer.Stop()
	}
	over := make(chan struct{})
	defer close(over)
	go func() {
		select {
		case <-p.stopping:
			cancel(ErrClosed)
		case <-over:
		}
	}()
	err := p.client.openRoom(ctx, room)
	switch {
	case err == nil || isRefusal(err):
		return err
	case ctx.Err() != nil:
		err = causeOf(ctx)
	}
	if errors.Is(err, ErrClosed) {
		return ErrClosed
	}
	return fmt.Errorf("%w: can't declare the queue for delayed messages: %w", ErrNotSent, err)
}

// isOpen reports whether a room was declared recently, on the current connection.
func (c *Client) isOpen(room waitingRoom) bool {
	was, is := c.rooms.Load(room)
	over := c.consuming.now()
	return is && over != nil && was.(opened).over == over && time.Since(was.(opened).at) < roomFresh
}

// openRoom declares a room unless isOpen reports true for it. It declares only one room at a time.
func (c *Client) openRoom(ctx context.Context, room waitingRoom) error {
	select {
	case c.opening <- struct{}{}:
		defer func() { <-c.opening }()
	case <-ctx.Done():
		return causeOf(ctx)
	}
	if c.isOpen(room) {
		return nil
	}
	over, now := c.consuming.now(), time.Now()
	if err := c.call(ctx, room.declare); err != nil {
		return err
	}
	c.rooms.Store(room, opened{over, now})
	c.rooms.Range(func(key, value any) bool { // Forget rooms that are no longer used.
		if now.Sub(value.(opened).at) > roomFresh {
			c.rooms.CompareAndDelete(key, value)
		}
		return true
	})
	return nil
}

// invalidateRooms forces all rooms to be redeclared if a publish failed because its room is gone.
func (c *Client) invalidateRooms(r *pending, err error) {
	if replyCode(err) == amqp091.NotFound && strings.HasPrefix(r.message.Exchange, roomPrefix) {
		c.rooms.Clear()
	}
}
