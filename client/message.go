package client

import (
	"fmt"
	"maps"
	"strconv"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// maxShort is the maximum length in bytes of AMQP's short strings: names, keys and
// properties.
const maxShort = 255

// Message is a message to publish, or the content of a delivery. Only a routing key or an exchange
// is required.
type Message struct {
	// Exchange routes the message by RoutingKey. The default exchange "" routes it to the queue whose
	// name equals RoutingKey.
	Exchange, RoutingKey string
	Body                 []byte
	Headers              Headers

	// The broker passes these properties on unchanged.
	ContentType, ContentEncoding string
	CorrelationID, ReplyTo       string
	Type, AppID                  string
	Timestamp                    time.Time // has a precision of one second
	// MessageID defaults to the producer's name plus the message's sequence number, so that consumers
	// can recognize a republished message.
	MessageID string
	// UserID must be either empty or the name of the user that is logged in.
	UserID string

	// Priority takes effect in queues with a MaxPriority, and in a QuorumQueue. The value 0 is sent as
	// no priority, which a QuorumQueue treats as 4.
	Priority uint8
	// TTL is how long the message may wait in a queue, in whole milliseconds. With 0, only the
	// queue's TTL applies.
	TTL time.Duration
	// DeliverAfter delays the message (header x-delay). The message is routed at once, and waits in its queue. Its
	// TTL begins when it is due. A stream, and a broker that doesn't know the header, such as RabbitMQ, deliver the
	// message at once, without an error.
	DeliverAfter time.Duration
	// DeliverAt is like DeliverAfter, for a date (header x-opt-delivery-time).
	DeliverAt time.Time
	// Delay takes the place of DeliverAfter in programs that must also run with RabbitMQ. It is at most 47 days, is
	// rounded up by less than 1/64 of its value, and can't be combined with TTL or DeduplicationKey.
	//
	// The message waits in the durable queue mirrormq.delayed.MILLISECONDS.EXCHANGE, behind an exchange of that
	// name, and arrives as a dead letter from that queue (header x-death). The client declares both, and the broker
	// deletes them a day after their last use, so keep the producer's Timeout below 23 hours. Publish returns once the
	// message is in that queue. If the message is unroutable after the delay, it is dropped.
	Delay time.Duration
	// DeduplicationKey identifies the message for a queue or an exchange with Deduplication (header
	// x-deduplication-header). In a delivery, this field, DeliverAfter and DeliverAt are empty: see Headers.
	DeduplicationKey string
	// AckQuorum raises the queue's ack quorum for this message: "majority", "all"
	// or a number of copies on disk (header x-ack-quorum). MirrorMQ only.
	AckQuorum string
	// Transient says that the message need not survive a restart. MirrorMQ's durable queues keep the
	// message anyway.
	Transient bool
	// DropUnroutable makes the broker confirm and drop a message that is routed to no queue. Without
	// this option, Publish returns an *UnroutableError.
	DropUnroutable bool

	original original
}

// original holds the properties of a received or verbatim message that the fields of Message can't express.
type original struct {
	verbatim     bool // the message is published with these properties, and without a default id
	deliveryMode uint8
	expiration   string
}

// Verbatim returns a message that is published with exactly the properties of p. In particular, it gets neither a
// default MessageID nor a delivery mode if p has none, and an expiration of "0" stays. Changes to the
// result's TTL and Transient have no effect.
func Verbatim(exchange, routingKey string, p amqp091.Publishing) Message {
	m := newMessage(&amqp091.Delivery{
		Exchange: exchange, RoutingKey: routingKey, Body: p.Body, Headers: p.Headers,
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, DeliveryMode: p.DeliveryMode, Priority: p.Priority,
		CorrelationId: p.CorrelationId, ReplyTo: p.ReplyTo, Expiration: p.Expiration, MessageId: p.MessageId,
		Timestamp: p.Timestamp, Type: p.Type, UserId: p.UserId, AppId: p.AppId,
	})
	m.original.verbatim = true
	return m
}

// AsReceived returns a received message in the type of amqp091-go, with exactly the delivery mode and the expiration
// that the broker sent. The result can't be acknowledged.
func (m *Message) AsReceived() amqp091.Delivery {
	return amqp091.Delivery{
		Exchange: m.Exchange, RoutingKey: m.RoutingKey, Body: m.Body, Headers: m.Headers,
		ContentType: m.ContentType, ContentEncoding: m.ContentEncoding, DeliveryMode: m.original.deliveryMode, Priority: m.Priority,
		CorrelationId: m.CorrelationID, ReplyTo: m.ReplyTo, Expiration: m.original.expiration, MessageId: m.MessageID,
		Timestamp: m.Timestamp, Type: m.Type, UserId: m.UserID, AppId: m.AppID,
	}
}

// ttlOf returns 0 for an expiration that is no number.
func ttlOf(expiration string) time.Duration {
	if expiration == "" { // The error of ParseInt would allocate.
		return 0
	}
	milliseconds, _ := strconv.ParseInt(expiration, 10, 64)
	return time.Duration(milliseconds) * time.Millisecond
}

// size returns how many bytes the message takes in the producer's window.
func (m *Message) size() int64 { return int64(len(m.Body)) }

// shortString is a property that AMQP limits to 255 bytes.
type shortString struct{ name, value string }

func (m *Message) shortStrings() [11]shortString {
	return [...]shortString{
		{"Exchange", m.Exchange}, {"RoutingKey", m.RoutingKey}, {"ContentType", m.ContentType},
		{"ContentEncoding", m.ContentEncoding}, {"CorrelationID", m.CorrelationID}, {"ReplyTo", m.ReplyTo},
		{"Type", m.Type}, {"AppID", m.AppID}, {"MessageID", m.MessageID}, {"UserID", m.UserID},
		{"AckQuorum", m.AckQuorum},
	}
}

// maxTTL is RabbitMQ's limit: ten years.
const maxTTL = 315_360_000_000 * time.Millisecond

// validate refuses a message that can't be encoded, because amqp091-go would close the connection if
// it were given such a message. It may replace the headers by an encodable copy.
func (m *Message) validate() error {
	short := m.shortStrings()
	if err := checkShort(short[:]...); err != nil {
		return err
	}
	if m.TTL < 0 || m.TTL > maxTTL {
		return invalid("TTL %v: must be from 0 to %v", m.TTL, maxTTL)
	}
	if m.Delay < 0 || m.Delay > maxDelay {
		return invalid("Delay %v: must be from 0 to %v", m.Delay, maxDelay)
	}
	if m.Delay > 0 && m.TTL > 0 {
		return invalid("Delay and TTL: a delayed message has no TTL of its own")
	}
	if m.Delay > 0 && m.DeduplicationKey != "" { // The message arrives as a dead letter, and those are never duplicates.
		return invalid("Delay and DeduplicationKey: a message with a Delay is not deduplicated; use DeliverAfter")
	}
	if m.DeliverAfter < 0 {
		return invalid("DeliverAfter %v: must not be negative", m.DeliverAfter)
	}
	if at := !m.DeliverAt.IsZero(); (m.Delay > 0 && (at || m.DeliverAfter > 0)) || (at && m.DeliverAfter > 0) {
		return invalid("Delay, DeliverAfter and DeliverAt: set at most one of them")
	}
	if checkTable("headers", m.Headers) == nil {
		return nil
	}
	m.Headers = encodable(m.Headers)
	return checkTable("headers", m.Headers)
}

// addOptionHeaders puts the message's due time and deduplication key into a copy of its headers.
func (m *Message) addOptionHeaders() {
	if m.DeliverAfter == 0 && m.DeliverAt.IsZero() && m.DeduplicationKey == "" {
		return
	}
	headers := make(arguments, len(m.Headers)+2)
	maps.Copy(headers, m.Headers)
	headers.addTime("x-delay", m.DeliverAfter)
	headers.add("x-opt-delivery-time", m.DeliverAt.Add(time.Millisecond-1).UnixMilli(), !m.DeliverAt.IsZero())
	headers.add(deduplicationHeader, m.DeduplicationKey, m.DeduplicationKey != "")
	m.Headers = Headers(headers)
}

// checkShort refuses strings that are too long for AMQP. For such a string, amqp091-go would close
// the connection, and the client would retry forever.
func checkShort(strings ...shortString) error {
	for _, short := range strings {
		if len(short.value) > maxShort {
			return invalid("%s has %d bytes: at most %d are allowed", short.name, len(short.value), maxShort)
		}
	}
	return nil
}

// invalid returns an error that wraps ErrInvalid.
func invalid(format string, args ...any) error {
	return fmt.Errorf("%w: %w", ErrInvalid, fmt.Errorf(format, args...))
}

// publishing converts the message for amqp091-go, using the given headers and id.
func (m *Message) publishing(headers Headers, id string) amqp091.Publishing {
	p := amqp091.Publishing{
		Headers: headers, ContentType: m.ContentType, ContentEncoding: m.ContentEncoding,
		DeliveryMode: amqp091.Persistent, Priority: m.Priority, CorrelationId: m.CorrelationID, ReplyTo: m.ReplyTo,
		MessageId: id, Timestamp: m.Timestamp, Type: m.Type, UserId: m.UserID, AppId: m.AppID, Body: m.Body,
	}
	if m.original.verbatim {
		p.DeliveryMode, p.Expiration, p.MessageId = m.original.deliveryMode, m.original.expiration, m.MessageID
		return p
	}
	if m.Transient {
		p.DeliveryMode = amqp091.Transient
	}
	if m.TTL > 0 {
		p.Expiration = strconv.FormatInt(m.TTL.Milliseconds(), 10)
	}
	return p
}

// newMessage extracts the message from a delivery.
func newMessage(d *amqp091.Delivery) Message {
	m := Message{
		Exchange: d.Exchange, RoutingKey: d.RoutingKey, Body: d.Body, Headers: d.Headers,
		ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, CorrelationID: d.CorrelationId,
		ReplyTo: d.ReplyTo, Type: d.Type, AppID: d.AppId, Timestamp: d.Timestamp, MessageID: d.MessageId,
		UserID: d.UserId, Priority: d.Priority, Transient: d.DeliveryMode != amqp091.Persistent,
		TTL: ttlOf(d.Expiration), original: original{deliveryMode: d.DeliveryMode, expiration: d.Expiration},
	}
	m.AckQuorum, _ = d.Headers["x-ack-quorum"].(string)
	return m
}
