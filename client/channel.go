package client

import (
	"strconv"
	"sync/atomic"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Headers of an idempotent producer's messages.
const (
	producerHeader = "x-producer"
	sequenceHeader = "x-producer-sequence"
	// numberHeader replaces both at other brokers, and only tells which message a basic.return means. Those brokers
	// deliver all headers, and MirrorMQ would take a worker that passes the first two on for this producer.
	numberHeader = "x-publish-number"
)

// returnsBuffer is how many returned messages a channel buffers.
const returnsBuffer = 256

// channel is a producer's AMQP channel on one connection. Only Producer.send publishes on it.
type channel struct {
	*amqp091.Channel
	session *session
	closed  chan *amqp091.Error // receives the reason why the AMQP channel closed; then this Go channel is closed too
	why     *amqp091.Error      // the same reason, stored here once Producer.send has received it
	// returns receives unroutable messages. The reader goroutine of amqp091-go sends a returned
	// message here before it completes that message's confirmation. So once a confirmation is done,
	// any return for the message has already arrived.
	returns chan amqp091.Return
	// listening is true while the channel has a consumer for the replies to calls.
	listening atomic.Bool
}

// openChannel opens a channel with confirms.
func openChannel(s *session) (*channel, error) {
	ch, err := s.conn.Channel()
	if err != nil {
		return nil, err
	}
	c := &channel{
		Channel: ch, session: s,
		closed:  ch.NotifyClose(make(chan *amqp091.Error, 1)),
		returns: ch.NotifyReturn(make(chan amqp091.Return, returnsBuffer)),
	}
	if err := ch.Confirm(false); err != nil {
		_ = ch.Close() // The first error matters more.
		return nil, err
	}
	return c, nil
}

// encoder converts messages to amqp.Publishing values. It reuses its header table, so each value is
// valid only until the next message is encoded.
type encoder struct {
	name     string
	producer any // the name, converted to an interface once; nil if the producer is not idempotent
	headers  Headers
	ids      ids
}

func newEncoder(name string, idempotent bool) *encoder {
	e := &encoder{name: name, headers: Headers{}}
	if idempotent {
		e.producer = name
	}
	return e
}

// publish sends a message over a channel.
func (e *encoder) publish(ch *channel, m *Message, sequence int64) (*amqp091.DeferredConfirmation, error) {
	id := m.MessageID
	if id == "" {
		id = e.ids.of(e.name, sequence)
	}
	publishing := m.publishing(e.headersOf(m, sequence, ch.session.isMirrorMQ), id)
	return ch.PublishWithDeferredConfirm(m.Exchange, m.RoutingKey, !m.DropUnroutable, false, publishing)
}

// messageID returns the default id of a message. The id stays the same across retries.
func messageID(producer string, sequence int64) string {
	buffer := make([]byte, 0, maxShort)
	return string(strconv.AppendInt(append(append(buffer, producer...), '-'), sequence, 10))
}

// idsAhead is how many ids are generated at once.
const idsAhead = 64

// ids caches the message ids of consecutive sequence numbers. The ids are slices of one string.
type ids struct {
	first  int64 // the sequence of the first id; 0 while the cache is empty
	ends   [idsAhead + 1]int
	text   string
	buffer []byte
}

// of returns the message id for a sequence number. On a cache miss it fills the cache with idsAhead
// consecutive ids.
func (i *ids) of(producer string, sequence int64) string {
	if i.first == 0 || sequence < i.first || sequence >= i.first+idsAhead {
		i.first, i.buffer = sequence, i.buffer[:0]
		for n := range int64(idsAhead) {
			i.buffer = append(append(i.buffer, producer...), '-')
			i.buffer = strconv.AppendInt(i.buffer, sequence+n, 10)
			i.ends[n+1] = len(i.buffer)
		}
		i.text = string(i.buffer)
	}
	at := sequence - i.first
	return i.text[i.ends[at]:i.ends[at+1]]
}

func (e *encoder) headersOf(m *Message, sequence int64, toMirrorMQ bool) Headers {
	_, numbered := m.Headers[producerHeader]
	if e.producer == nil && m.AckQuorum == "" && !numbered {
		return m.Headers
	}
	clear(e.headers)
	for name, value := range m.Headers {
		e.headers[name] = value
	}
	// A message that was consumed and is published again may still have its first producer's headers.
	// If these headers were kept, the broker would drop the message as a duplicate.
	delete(e.headers, producerHeader)
	delete(e.headers, sequenceHeader)
	if e.producer != nil && toMirrorMQ {
		e.headers[producerHeader] = e.producer
		e.headers[sequenceHeader] = sequence
	} else if e.producer != nil {
		e.headers[numberHeader] = sequence
	}
	if m.AckQuorum != "" {
		e.headers["x-ack-quorum"] = m.AckQuorum
	}
	return e.headers
}

// open waits for a connection and opens a channel on it. It returns nil if the producer stops.
func (p *Producer) open() *channel {
	pauses := backoff{least: p.client.config.MinBackoff, most: p.client.config.MaxBackoff}
	for {
		s, err := p.link.session(p.running)
		if err != nil {
			return nil
		}
		ch, err := openChannel(s)
		if err == nil {
			return ch
		}
		// Usually the connection has just broken. The other possible cause is that it has no free channel.
		p.client.config.Logger.Debug("no channel to publish on", "broker", s.from.address, "reason", err)
		if s.pause(p.running, pauses.pause()) != nil {
			return nil
		}
	}
}
