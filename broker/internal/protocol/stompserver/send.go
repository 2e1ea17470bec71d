package stompserver

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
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
		routed, err := ch.IsRouted(exchange, key)
		if err == nil && !routed {
			_, err = ch.declare(context.WithoutCancel(ctx), f, d)
		}
		if err != nil {
			return err
		}
	}
	if err := ch.BeginPublish(exchange, key, false); err != nil {
		return err
	}
	if ch == c.confirmed {
		c.receipts.add(r.id)
	} else if r.wanted {
		ch.keep(deferred{receipt: r})
	}
	if err := ch.SetProperties(properties, uint64(len(f.Body)+f.Rest)); err != nil {
		return err
	}
	c.receiving = ch
	return c.addBody(f)
}

func (ch *channel) takesMessages() bool { return ch.IsOpen() || ch.TakesLatePublishes() }

func (c *connection) addBody(f *stomp.Frame) error {
	if ch := c.receiving; len(f.Body) > 0 && ch != nil && ch.takesMessages() {
		return ch.AddBody(f.Body)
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

// receipts holds the receipts of the messages that await their confirms. It is safe for concurrent use.
type receipts struct {
	mu struct {
		sync.Mutex
		byTag     map[uint64]string
		low, last uint64 // all tags up to low are answered
	}
}

// add keeps the receipt of the next message.
func (s *receipts) add(id string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.last++
	base.Put(&s.mu.byTag, s.mu.last, id)
}

// take removes the receipt with the given tag, and with multiple all earlier ones. It passes each to f.
func (s *receipts) take(tag uint64, multiple bool, f func(receipt)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := tag
	if multiple || tag == s.mu.low+1 {
		first, s.mu.low = s.mu.low+1, tag
	}
	for ; first <= tag; first++ {
		if id, due := s.mu.byTag[first]; due {
			delete(s.mu.byTag, first)
			f(receipt{id, true})
		}
	}
}

func (s *receipts) areDue() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.byTag) > 0
}
