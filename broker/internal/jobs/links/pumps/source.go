package pumps

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// LastAckTimeout is how long a finished pump waits for the source to process its last ack.
const LastAckTimeout = 30 * time.Second

// consumer is a pump's source in AMQP 0-9-1.
type consumer struct {
	*WatchedChannel
	pump       *Pump
	attempt    *link.Attempt
	once       *once
	tag        string
	messages   chan *message // of the current basic.consume
	poller     *poller       // nil unless Pump.Polls is set
	goroutines sync.WaitGroup

	countsReturns bool   // the broker counts what the link returns against a delivery limit
	currentTag    string // differs from tag during a trial
	fullPrefetch  int    // the prefetch after the trial; 0 if there is no trial
	// deliveries passes the deliveries of each basic.consume to the goroutine that fills consumer.messages.
	deliveries chan (<-chan amqp091.Delivery)
}

// OpenSource opens the channel from which the pump consumes.
func (p *Pump) OpenSource(a *link.Attempt) (*consumer, error) {
	ch, err := p.From.OpenChannel()
	if err != nil {
		return nil, err
	}
	var destination amqp091.Table
	if p.To != nil { // p.To is nil if the shovel's destination is an AMQP 1.0 broker.
		destination = p.To.Connection.Properties
	}
	once := NewOnce(a, p.From.Connection.Properties, destination, p.AckMode == OnConfirm)
	tag := cmp.Or(p.ConsumerTag, a.ID.Name)
	return &consumer{
		WatchedChannel: ch, pump: p, attempt: a, once: once, tag: tag[:min(len(tag), MaxName)],
		countsReturns: !hasCapability(p.From.Connection.Properties, entry.LinkReturnsCapability),
	}, nil
}

func (c *consumer) subscribe(tag string, prefetch int, arguments amqp091.Table) (<-chan amqp091.Delivery, error) {
	if err := c.Qos(prefetch, 0, false); err != nil {
		return nil, c.Explain(err)
	}
	c.currentTag = tag
	arguments = c.pump.Cursor.arguments(arguments)
	deliveries, err := c.Consume(c.pump.Queue, tag, false, c.pump.Exclusive, false, false, c.once.consumerArguments(arguments))
	return deliveries, c.Explain(err)
}

func (c *consumer) consume(prefetch int, trial bool) (_ <-chan *message, err error) {
	c.goroutines.Wait()
	var deliveries <-chan amqp091.Delivery
	if c.pump.Polls {
		deliveries = c.poll(prefetch)
	} else if trial && c.countsReturns {
		deliveries, err = c.consumeFirst()
	}
	c.fullPrefetch = prefetch
	if deliveries == nil && err == nil {
		c.fullPrefetch = 0
		deliveries, err = c.subscribe(c.tag, prefetch, c.pump.ConsumerArguments)
	}
	if err != nil {
		return nil, err
	}
	c.deliveries = make(chan (<-chan amqp091.Delivery), 2)
	c.deliveries <- deliveries
	// The library buffers deliveries without a bound. Take them from it at once, and count their bytes.
	messages := make(chan *message, prefetch)
	c.messages = messages
	c.goroutines.Go(func() {
		defer close(messages)
		for len(c.deliveries) > 0 {
			for d := range <-c.deliveries {
				c.pump.Cursor.delivered(&d)
				m := guardMessage(c.attempt, d.DeliveryTag, func() *message { return c.pump.admit(&d, c.once) })
				if c.pump.Cautious && c.countsReturns {
					m.returns = returnsOf(&d)
				}
				c.end.Socket.hold(m.size)
				messages <- m
			}
		}
	})
	return messages, nil
}

// admit turns a delivery into the message to publish.
func (p *Pump) admit(d *amqp091.Delivery, once *once) *message {
	stamp := p.Mover.mark(once.take(d))
	m := &message{tag: d.DeliveryTag, out: outgoingOf(d)}
	m.dropped = p.Rewrite != nil && !p.Rewrite(d, &m.out)
	m.out.Headers = once.mark(m.out.Headers, stamp)
	m.size = len(m.out.Body) + headerFrameSize(&m.out.Publishing)
	if !m.dropped && d.Headers[wrappedHeader] == true {
		m.unfit = "a message has more headers than the link can read"
	}
	return m
}

// headerFrameSize returns an upper bound for the size of a message's content header.
func headerFrameSize(p *amqp091.Publishing) int {
	const fixed = 64 // the frame's head and end, the lengths, the numbers, and the name x-original-user-id
	return fixed + fieldSize(p.Headers) + len(p.ContentType) + len(p.ContentEncoding) + len(p.CorrelationId) +
		len(p.ReplyTo) + len(p.Expiration) + len(p.MessageId) + len(p.Type) + len(p.UserId) + len(p.AppId)
}

// fieldSize returns an upper bound for the encoded size of a header's value.
func fieldSize(value any) int {
	size := 10 // the name's length byte, the type byte, and up to 8 bytes for a number or a length
	switch v := value.(type) {
	case string:
		size += len(v)
	case []byte:
		size += len(v)
	case []any:
		for _, item := range v {
			size += fieldSize(item)
		}
	case amqp091.Table:
		for name, item := range v {
			size += len(name) + fieldSize(item)
		}
	}
	return size
}

// cancel does not wait for cancel-ok, because that reply may be queued behind messages that the
// socket is not reading yet.
func (c *consumer) cancel() {
	if c.poller != nil {
		c.poller.stop()
		return
	}
	c.goroutines.Go(func() { _ = c.Cancel(c.currentTag, false) }) // An error closes the channel, which the pump sees.
}

func (c *consumer) cancelled() error {
	return c.end.Explain(fmt.Errorf("the broker cancelled the consumer of queue '%s': the queue was deleted, or is unavailable", c.pump.Queue))
}

// check repeats the permission check of basic.consume for a local end. A broker checks a consumer only
// once, and a link's consumer may last for years.
func (c *consumer) check() error {
	return c.end.CheckRead(topology.QueueKind, c.pump.Queue)
}

// CheckRead returns an error if the end is local and the link's owner may not read the resource.
func (e *End) CheckRead(kind topology.ResourceKind, name string) error {
	if !e.Local {
		return nil
	}
	questions := []login.Question{{Vhost: e.Vhost}, {Vhost: e.Vhost, Action: users.Read, Kind: kind, Name: name}}
	if !e.owner.HasOwnRights() { // In the topology, a right on a resource includes its vhost.
		questions = questions[1:]
	}
	for _, q := range questions {
		if refusal, answered := e.owner.May(context.Background(), q); !answered {
			break // The link goes on while a backend is down.
		} else if refusal != nil {
			return e.Explain(errors.New(refusal.Text))
		}
	}
	return nil
}

func (c *consumer) exactlyOnce() *once {
	if !c.once.Active {
		return nil
	}
	return c.once
}

func (c *consumer) release(m *message) { m.releaseAt(c.end.Socket) }
func (c *consumer) isFull() bool       { return c.end.Socket.isFull() }

func (c *consumer) ack(acks []ack) error {
	c.pump.Cursor.acked(acks)
	if c.poller != nil {
		defer c.poller.acked(acks)
	}
	return c.Explain(c.end.Socket.batch(func() error {
		for _, a := range acks {
			if err := c.Ack(a.tag, a.multiple); err != nil {
				return err
			}
		}
		return nil
	}))
}

// close closes the channel. The broker answers after it has processed the acks, and requeues the
// messages that are still unacked.
func (c *consumer) close(finished bool) error {
	if messages := c.messages; messages != nil {
		c.goroutines.Go(func() {
			for m := range messages {
				c.release(m)
			}
		})
	}
	defer c.goroutines.Wait()
	if c.poller != nil {
		_ = c.end.Socket.within(LastAckTimeout, c.poller.finish)
	}
	if err := c.Failure(); err != nil {
		return err
	}
	return c.end.Explain(c.end.CloseChannel(c.Channel, sourceCloseTimeout(finished)))
}

func sourceCloseTimeout(finished bool) time.Duration {
	if finished {
		return LastAckTimeout
	}
	return closeTimeout
}
