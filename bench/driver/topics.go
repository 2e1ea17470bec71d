package driver

import (
	"math/rand/v2"
	"strconv"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func (t Topology) exchangeKind() string {
	if t.Topics != nil {
		return amqp091.ExchangeTopic
	}
	return amqp091.ExchangeFanout
}

func (t Topology) bindingKey(queue string) string {
	if t.Topics != nil {
		return t.Topics[queue] + ".*"
	}
	return ""
}

// eventHeaders are the headers of each event.
var eventHeaders = map[string]any{"tenant": "example"}

// newEvent returns the message id and the routing key of an event.
func newEvent(topic string) (id, key string) {
	id = strconv.FormatUint(rand.Uint64(), 16)
	return id, topic + "." + id
}

// encodeEvent returns the routing key and the properties of a new event.
func encodeEvent(topic string, persistent bool) (key, properties []byte) {
	id, text := newEvent(topic)
	p := amqp.Properties{ContentType: "application/octet-stream", MessageID: id, Headers: eventHeaders}
	if persistent {
		p.DeliveryMode = 2
	}
	return []byte(text), p.Append(nil)
}
