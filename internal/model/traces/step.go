// Package traces describes what happens to messages: which messages a trace follows (Filter), what it learns
// about them (Step), and which traces a broker serves now (Tap).
//
// One broker reports each step, so a trace needs the same Watch on all brokers. The client's broker reports
// publishes, deliveries and what the consumer does. The queue's leader reports what the queue does. Steps
// can reach a sink out of order.
package traces

import "time"

// Kind says what has happened to a message. Its values are stored, so never change them.
type Kind string

// The kinds, each with the fields of Step that only some kinds have. "Client" means User, Connection and Protocol.
const (
	Published    Kind = "published"     // client, Exchanges, Queues
	Unroutable   Kind = "unroutable"    // in place of Published: client, Exchanges, Reason
	Refused      Kind = "refused"       // Reason, and either Queue or client; it may follow Published
	Delivered    Kind = "delivered"     // Queue, Number, client, Consumer, Redelivered
	Acked        Kind = "acked"         // Queue, Number, client, Consumer; the Reason NoAck if no ack was needed
	Requeued     Kind = "requeued"      // Queue, Number, client, Consumer, Reason
	Rejected     Kind = "rejected"      // Queue, Number, client, Consumer; DeadLettered or Discarded follows
	DeadLettered Kind = "dead_lettered" // Queue, Number, Reason, Exchanges, Queues
	Discarded    Kind = "discarded"     // Queue, Number, Reason; Detail says why no dead letter was stored
	Withheld     Kind = "withheld"      // undoes Delivered: Queue, Number, client, Detail; the Reason WasRejected if it dies
	WasMoved     Kind = "moved"         // Queue, Number, Queues, User; it is stored as Discarded, with the Reason Moved
)

// Reason says why a step happened. Its values are stored, so never change them.
type Reason string

// The reasons, by kind.
const (
	// Unroutable
	Returned  Reason = "returned"
	Dropped   Reason = "dropped"
	Retained  Reason = "retained"
	InHistory Reason = "in_history"

	// Refused
	QueueFull  Reason = "queue_full"
	Failed     Reason = "failed" // the publisher got an error or a nack: see Step.Detail
	RolledBack Reason = "rolled_back"

	// Acked
	NoAck Reason = "no_ack"

	// Requeued
	ByConsumer      Reason = "by_consumer"
	ChannelClosed   Reason = "channel_closed"
	ConsumerTimeout Reason = "consumer_timeout"
	RightRevoked    Reason = "right_revoked"
	BrokerLost      Reason = "broker_lost" // the consumer's broker; the step names no client

	// DeadLettered and Discarded
	WasRejected       Reason = "rejected"
	Expired           Reason = "expired"
	OverLengthLimit   Reason = "over_length_limit"
	OverDeliveryLimit Reason = "over_delivery_limit"

	// Discarded
	Duplicate    Reason = "duplicate"
	Purged       Reason = "purged"
	Cancelled    Reason = "cancelled" // an operator has cancelled its delay
	QueueDeleted Reason = "queue_deleted"
	Moved        Reason = "moved" // an operator has put it into another queue
)

// MaxBody bounds Step.Body, in bytes. MaxNames bounds Step.Exchanges and Step.Queues.
const MaxBody, MaxNames = 64 << 10, 100

// Step is one thing that has happened to one message. Sinks share its slices, and must not change them.
type Step struct {
	Time   time.Time `json:"time"` // by the clock of Broker
	Broker string    `json:"broker"`
	Vhost  string    `json:"vhost"`
	Kind   Kind      `json:"kind"`
	Reason Reason    `json:"reason,omitempty"`
	Detail string    `json:"detail,omitempty"` // an explanation in English

	// Fingerprint is the same in all steps of a message, on all brokers, also after dead-lettering. It is a
	// hash of the body's start, the first routing key, the ids, the timestamp and the publisher's headers. So equal
	// messages share it, and it lets its reader test a guess of the body.
	Fingerprint   uint64 `json:"fingerprint,string"`
	MessageID     string `json:"message_id,omitempty"`
	CorrelationID string `json:"correlation_id,omitempty"`
	Parent        string `json:"traceparent,omitempty"`
	// Exchange and RoutingKey are those that a consumer would see. For DeadLettered, they are the dead letter's.
	Exchange   string `json:"exchange"`
	RoutingKey string `json:"routing_key"`
	Size       int    `json:"size"` // of the whole body, in bytes
	// FirstKey is the routing key of the publish, if dead-lettering has changed it.
	FirstKey string `json:"first_key,omitempty"`

	Exchanges  []string `json:"exchanges,omitempty"`   // those that the message has passed after Exchange
	Queues     []string `json:"queues,omitempty"`      // those to which it was routed
	MoreQueues int      `json:"more_queues,omitempty"` // how many did not fit into Queues

	// Exclusive names the exclusive queues among Queue and Queues, in that order. A step without a body may omit it.
	Exclusive []string `json:"exclusive,omitempty"`

	Queue string `json:"queue,omitempty"`
	// Number is the message's id in Queue, or its offset in a stream. It tells equal messages apart. It is 0
	// if the queue has not stored the message.
	Number      uint64 `json:"number,omitempty,string"`
	Redelivered bool   `json:"redelivered,omitempty"`

	User       string `json:"user,omitempty"`
	Connection string `json:"connection,omitempty"` // its name in the HTTP API
	Protocol   string `json:"protocol,omitempty"`
	Client     string `json:"client_id,omitempty"` // only in MQTT
	Consumer   string `json:"consumer,omitempty"`  // its tag; "" for a get

	// Properties is an amqp.RawProperties. The start of the body is set only with Filter.Bodies. The steps
	// that settle a delivery never have them.
	Properties []byte `json:"properties,omitempty"`
	Body       []byte `json:"body,omitempty"`
}
