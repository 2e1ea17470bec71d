// Package driver has the load generator's clients. AMQP091 is the client that a Go user would
// choose. The client Lean uses less CPU time, which leaves more for the broker under test. JetStream
// talks to NATS servers, which don't speak AMQP. MQTT talks to brokers of MQTT 5, and Stream uses
// RabbitMQ's stream protocol. AMQP10 is a lean client of AMQP 1.0. SDK is MirrorMQ's own client.
// The package measures nothing itself.
package driver

import (
	"fmt"
	"time"
)

// Driver connects to a broker. Each Open method creates a new connection.
type Driver interface {
	// OpenAdmin opens a connection for declaring and deleting.
	OpenAdmin(url string) (Admin, error)
	// OpenPublisher opens a connection with publisher confirms. The driver calls the callback for each
	// confirm, from a single goroutine. Tags count the publishes from 1. If the "multiple" flag is set,
	// the confirm also covers all earlier tags.
	OpenPublisher(url string, to Route, confirmed func(tag uint64, multiple, ack bool)) (Publisher, error)
	// OpenConsumer opens a connection and consumes from the route's queue with manual acks and the
	// given prefetch. The driver calls the callback for each delivery, from a single goroutine. The
	// body is valid until the callback returns.
	OpenConsumer(url string, from Route, prefetch int, deliver func(Delivery)) (Consumer, error)
}

// Name returns a driver's name in reports.
func Name(d Driver) string {
	switch d.(type) {
	case AMQP091:
		return "amqp091-go"
	case Lean:
		return "lean"
	case SDK:
		return "Go SDK"
	case AMQP10:
		return "lean AMQP 1.0"
	case MQTT:
		return "lean MQTT"
	case Stream:
		return "lean stream protocol"
	case JetStream:
		return "nats.go"
	}
	return fmt.Sprintf("%T", d)
}

// Topology lists the objects that a run declares at its start and deletes at its end.
type Topology struct {
	// Queues are durable. With an Exchange, every queue gets every message. Otherwise publishers
	// address a queue by name.
	Queues   []string
	Exchange string
	// Topics maps each queue to the only Route.Topic that it gets. It is nil for a fanout exchange. Only AMQP 0-9-1 has topics.
	Topics map[string]string
	// QueueType is the x-queue-type argument, and AckQuorum is x-ack-quorum. "" omits the argument.
	QueueType, AckQuorum string
	// MaxUnacked limits the unacked messages of all consumers of a queue together. It is used for
	// brokers that have such a limit per queue.
	MaxUnacked int
	// Expires, unless it is 0, lets an AMQP broker delete the objects by itself once they have been unused for this long.
	// A stream can't expire.
	Expires time.Duration
}

// Route is a message's destination: the Exchange, or the Queue if Exchange is "". Consumers always
// read from the Queue.
type Route struct {
	Exchange, Queue string
	// Topic, unless it is "", makes the messages events. Each has an id, a header, and a routing key of the topic and the id.
	Topic string
	// Start is where a stream's consumer begins: "first", an int64 offset or a time.Time. It is nil for a
	// queue. JetStream always begins with the first message.
	Start any
}

// Admin declares and deletes a Topology. It is not safe for concurrent use.
type Admin interface {
	Declare(Topology) error
	Delete(Topology) error
	Close() error
}

// Publisher publishes to one route. It is not safe for concurrent use.
type Publisher interface {
	// Publish sends or buffers a message. The caller may reuse the body's slice afterwards.
	Publish(persistent bool, body []byte) error
	// Flush sends what is buffered. It is called before waiting for confirms.
	Flush() error
	// Failed returns a Go channel that receives the reason if the connection or the AMQP channel ends
	// before Close is called.
	Failed() <-chan error
	Close() error
}

// Consumer consumes on one channel. Ack may be called from the delivery callback.
type Consumer interface {
	// Ack settles the delivery with the given tag. If multiple is set, it also settles all earlier
	// deliveries.
	Ack(tag uint64, multiple bool) error
	Failed() <-chan error
	// Close closes the connection and waits until the last call of the delivery callback has returned.
	Close() error
}

// Delivery is one message from the broker. Tags count a consumer's deliveries
// from 1.
type Delivery struct {
	Tag         uint64
	Redelivered bool
	Body        []byte
}
