package client

import (
	"crypto/rand"
	"fmt"
	"maps"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Headers holds the headers of a message or the arguments of a declaration.
// Values may have the types that AMQP tables can hold: bool, integers, floats, string,
// []byte, time.Time, nil, []any and Headers. Slices of string, int, int64, uint64, float64 or maps arrive
// as []any, map[string]any and map[string]string as Headers, and uint and uint64 as int64.
type Headers = amqp091.Table

// Declaration is a Queue, an Exchange or a Binding.
type Declaration interface {
	// declare creates the object unless it exists.
	declare(*amqp091.Channel) error
	// remove deletes the object. It returns nil if the object does not exist.
	remove(*amqp091.Channel) error
	// id identifies the declaration within its client.
	id() declarationID
	validate() error
}

// declarationID identifies a declaration by kind and name.
type declarationID struct{ kind, name string }

// The values of Queue.Type.
const (
	// ClassicQueue and QuorumQueue are RabbitMQ's types. In MirrorMQ both are the
	// same replicated queue.
	ClassicQueue = "classic"
	QuorumQueue  = "quorum"
	// A StreamQueue keeps its messages for any number of readers: see Client.Read.
	StreamQueue = "stream"
)

// Overflow says what a queue does when it is full.
type Overflow string

const (
	// DropHead drops the oldest messages, or dead-letters them.
	DropHead Overflow = "drop-head"
	// RejectPublish nacks new messages.
	RejectPublish Overflow = "reject-publish"
	// RejectPublishDLX nacks and dead-letters new messages.
	RejectPublishDLX Overflow = "reject-publish-dlx"
)

// DeadLetter says where a queue sends the messages that are rejected, that expire, or that it drops
// because it is full.
type DeadLetter struct {
	// Exchange receives the dead letters. With the default exchange "", RoutingKey names the queue.
	Exchange string
	// RoutingKey, if set, replaces the message's routing key.
	RoutingKey string
}

// target returns the queue or the exchange that gets the dead letters, and a request that fails if it is missing.
func (d DeadLetter) target() (declarationID, func(*amqp091.Channel) error) {
	if d.Exchange == "" {
		q := Queue{Name: d.RoutingKey}
		return q.id(), q.check
	}
	return Exchange{Name: d.Exchange}.id(), func(ch *amqp091.Channel) error {
		return ch.ExchangeDeclarePassive(d.Exchange, "", true, false, false, false, nil)
	}
}

// Queue declares a queue. The zero value of a field means the broker's default. Only RabbitMQ
// honors the Copies field. MirrorMQ accepts the field but uses its brokers' --copies flag instead;
// in that case Declare logs a warning.
type Queue struct {
	// Name is required; UniqueName generates one.
	Name string
	// Type is ClassicQueue, QuorumQueue, StreamQueue or "".
	Type string
	// A Transient queue need not survive a broker restart. An Exclusive queue belongs to this client
	// and is deleted with the client's connection. An AutoDelete queue is deleted when its last consumer
	// leaves. If one of these queues was deleted and a reconnect recreates it, the queue is empty.
	Transient, Exclusive, AutoDelete bool
	// AckQuorum decides when a publish is confirmed: "leader", "majority", "all" or a
	// number of copies on disk. Only MirrorMQ supports this field.
	AckQuorum string
	// Copies is how many brokers keep the queue. It is sent as x-copies and, for a QuorumQueue, also
	// as RabbitMQ's x-quorum-initial-group-size.
	Copies int
	// TTL is how long a message may wait in the queue. A message's own TTL may be shorter.
	TTL time.Duration
	// Expires makes the broker delete the queue when it has been unused for this long: it has had no
	// consumer, and no client has sent basic.get or queue.declare for it.
	Expires time.Duration
	// MaxLength bounds the number of ready messages, and MaxBytes the total size of their bodies.
	// Messages that consumers hold don't count. Overflow says what happens at the limit. By default the
	// oldest messages are dead-lettered or dropped. A refused publish fails with ErrNacked.
	MaxLength, MaxBytes int64
	Overflow            Overflow
	// DeadLetter receives the messages that leave the queue without an ack.
	DeadLetter *DeadLetter
	// MaxPriority is the highest Message.Priority that the queue distinguishes. Higher priorities are
	// delivered first. A QuorumQueue does not support this field: it always has the priorities up to 31.
	MaxPriority uint8
	// DeliveryLimit is how many times a QuorumQueue redelivers a message. After that the message is
	// dead-lettered or dropped.
	DeliveryLimit int
	// SingleActive makes the queue deliver only to its oldest consumer. When that consumer leaves,
	// the next takes over.
	SingleActive bool
	// GroupHeader names a header. Messages with the same value in that header go to one consumer at a
	// time, in order. Only MirrorMQ supports this field.
	GroupHeader string
	// DelayedRetry makes requeued messages wait before they are delivered again, whichever library their consumer
	// uses. With this SDK, prefer ConsumerConfig.RetryPauses.
	DelayedRetry *DelayedRetry
	// ConsumerTimeout is how long a consumer may hold a message. After that, the broker cancels the
	// consumer and requeues its messages.
	ConsumerTimeout time.Duration
	// Deduplication drops messages whose key the queue remembers.
	Deduplication *Deduplication
	// A StreamQueue removes its oldest segments when they are older than MaxAge, or together larger than
	// MaxBytes. SegmentBytes is the size of a segment. MaxAge is rounded up to seconds.
	MaxAge       time.Duration
	SegmentBytes int64
	// Arguments holds additional x-arguments. They override the fields above.
	Arguments Headers
}

// UniqueName returns a unique queue name: the prefix followed by 26 random letters and digits.
func UniqueName(prefix string) string { return prefix + rand.Text() }

func (q Queue) id() declarationID { return declarationID{"queue", q.Name} }

func (q Queue) validate() error {
	switch {
	case q.Name == "":
		return invalid("a queue needs a name; UniqueName generates one")
	case q.TTL < 0 || q.Expires < 0 || q.MaxLength < 0 || q.MaxBytes < 0 || q.DeliveryLimit < 0 || q.Copies < 0,
		q.ConsumerTimeout < 0 || q.MaxAge < 0 || q.SegmentBytes < 0 || !q.Deduplication.valid():
		return invalid("queue %q: times and limits must not be negative", q.Name)
	case !q.DelayedRetry.valid():
		return invalid("queue %q: DelayedRetry %+v: Min must be positive and at most Max, and Multiplier must not be negative", q.Name, *q.DelayedRetry)
	}
	if err := checkShort(shortString{"the queue's name", q.Name}); err != nil {
		return err
	}
	return checkTable("the queue's arguments", q.arguments())
}

// arguments returns the x-arguments that correspond to the queue's fields.
func (q Queue) arguments() amqp091.Table {
	table := arguments{}
	add := table.add
	add("x-queue-type", q.Type, q.Type != "")
	add("x-ack-quorum", q.AckQuorum, q.AckQuorum != "")
	add("x-copies", int64(q.Copies), q.Copies > 0)
	add("x-quorum-initial-group-size", int64(q.Copies), q.Copies > 0 && q.Type == QuorumQueue)
	add("x-message-ttl", q.TTL.Milliseconds(), q.TTL > 0)
	add("x-expires", q.Expires.Milliseconds(), q.Expires > 0)
	add("x-max-length", q.MaxLength, q.MaxLength > 0)
	add("x-max-length-bytes", q.MaxBytes, q.MaxBytes > 0)
	add("x-overflow", string(q.Overflow), q.Overflow != "")
	if d := q.DeadLetter; d != nil {
		add("x-dead-letter-exchange", d.Exchange, true)
		add("x-dead-letter-routing-key", d.RoutingKey, d.RoutingKey != "")
	}
	add("x-max-priority", int64(q.MaxPriority), q.MaxPriority > 0)
	add("x-delivery-limit", int64(q.DeliveryLimit), q.DeliveryLimit > 0)
	add("x-single-active-consumer", true, q.SingleActive)
	add("x-group-header", q.GroupHeader, q.GroupHeader != "")
	table.addTime("x-consumer-timeout", q.ConsumerTimeout)
	add("x-max-age", fmt.Sprintf("%ds", (q.MaxAge-1)/time.Second+1), q.MaxAge > 0)
	add("x-stream-max-segment-size-bytes", q.SegmentBytes, q.SegmentBytes > 0)
	q.DelayedRetry.addTo(table)
	q.Deduplication.addTo(table)
	maps.Copy(table, encodable(q.Arguments))
	return amqp091.Table(table)
}

func (q Queue) declare(ch *amqp091.Channel) error {
	_, err := ch.QueueDeclare(q.Name, !q.Transient, q.AutoDelete, q.Exclusive, false, q.arguments())
	return err
}

// mayBeLost reports whether the queue can end with a broker, a connection or a consumer.
func (q Queue) mayBeLost() bool { return q.Transient || q.Exclusive || q.AutoDelete }

// check returns an error unless the queue exists, and the connection may use it.
func (q Queue) check(ch *amqp091.Channel) error {
	_, err := ch.QueueDeclarePassive(q.Name, false, false, false, false, nil)
	return err
}

func (q Queue) remove(ch *amqp091.Channel) error {
	_, err := ch.QueueDelete(q.Name, false, false, false)
	return err
}

// Exchange declares an exchange.
type Exchange struct {
	Name string
	// Kind is direct, fanout, topic, headers, or another type, such as ConsistentHashExchange.
	Kind string
	// A Transient exchange need not survive a restart. An AutoDelete exchange is deleted with its
	// last binding. Clients can't publish to an Internal exchange.
	Transient, AutoDelete, Internal bool
	// Alternate names another exchange, which receives the messages that this exchange can't route.
	Alternate string
	// A ConsistentHashExchange hashes the routing key, unless one of these fields is set. HashHeader
	// names a header. HashProperty is "message_id", "correlation_id" or "timestamp".
	HashHeader, HashProperty string
	// HistoryLength is how many messages a RecentHistoryExchange keeps. Default 20.
	HistoryLength int
	// Delayed declares the exchange as x-delayed-message, routing as Kind. RabbitMQ's plugin needs that
	// for Message.DeliverAfter. MirrorMQ delays messages on any exchange.
	Delayed bool
	// Deduplication drops messages whose key has passed the exchange before.
	Deduplication *Deduplication
	// Arguments holds additional exchange arguments.
	Arguments Headers
}

func (e Exchange) id() declarationID { return declarationID{"exchange", e.Name} }

func (e Exchange) validate() error {
	if e.Name == "" || e.Kind == "" {
		return invalid("exchange %q of kind %q: it needs a name and a kind", e.Name, e.Kind)
	}
	if e.HistoryLength < 0 || !e.Deduplication.valid() {
		return invalid("exchange %q: times and limits must not be negative", e.Name)
	}
	if err := checkShort(shortString{"the exchange's name", e.Name}, shortString{"the exchange's kind", e.Kind}); err != nil {
		return err
	}
	return checkTable("the exchange's arguments", e.arguments())
}

func (e Exchange) arguments() amqp091.Table {
	table := arguments{}
	table.add("alternate-exchange", e.Alternate, e.Alternate != "")
	table.add("hash-header", e.HashHeader, e.HashHeader != "")
	table.add("hash-property", e.HashProperty, e.HashProperty != "")
	table.add("x-recent-history-length", int64(e.HistoryLength), e.HistoryLength > 0)
	table.add("x-delayed-type", e.Kind, e.Delayed)
	e.Deduplication.addTo(table)
	maps.Copy(table, encodable(e.Arguments))
	return amqp091.Table(table)
}

func (e Exchange) declare(ch *amqp091.Channel) error {
	kind := e.Kind
	if e.Delayed {
		kind = "x-delayed-message"
	}
	return ch.ExchangeDeclare(e.Name, kind, !e.Transient, e.AutoDelete, e.Internal, false, e.arguments())
}

func (e Exchange) remove(ch *amqp091.Channel) error { return ch.ExchangeDelete(e.Name, false, false) }

// Binding routes messages from an exchange to a queue or to another exchange.
type Binding struct {
	Exchange string
	// Either Queue or ToExchange names the destination.
	Queue, ToExchange string
	RoutingKey        string
	// Arguments holds the values that a headers exchange matches.
	Arguments Headers
}

func (b Binding) id() declarationID {
	return declarationID{"binding", fmt.Sprintf("%q %q %q %q %v", b.Exchange, b.Queue, b.ToExchange, b.RoutingKey, b.Arguments)}
}

func (b Binding) validate() error {
	if b.Exchange == "" || (b.Queue == "") == (b.ToExchange == "") {
		return invalid("a binding needs an exchange, and a queue or another exchange to route to")
	}
	err := checkShort(shortString{"the exchange's name", b.Exchange}, shortString{"the queue's name", b.Queue},
		shortString{"the other exchange's name", b.ToExchange}, shortString{"the binding's key", b.RoutingKey})
	if err != nil {
		return err
	}
	return checkTable("the binding's arguments", encodable(b.Arguments))
}

func (b Binding) declare(ch *amqp091.Channel) error {
	if b.Queue != "" {
		return ch.QueueBind(b.Queue, b.RoutingKey, b.Exchange, false, encodable(b.Arguments))
	}
	return ch.ExchangeBind(b.ToExchange, b.RoutingKey, b.Exchange, false, encodable(b.Arguments))
}

func (b Binding) remove(ch *amqp091.Channel) error {
	if b.Queue != "" {
		return ch.QueueUnbind(b.Queue, b.RoutingKey, b.Exchange, encodable(b.Arguments))
	}
	return ch.ExchangeUnbind(b.ToExchange, b.RoutingKey, b.Exchange, false, encodable(b.Arguments))
}
