package traces

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// FirehoseExchange gets a Copy of each publish and each delivery, while its vhost's firehose is on.
const FirehoseExchange = "amq.rabbitmq.trace"

const maxKey = 255

// Copy is a message of the firehose, in the form that RabbitMQ gives it. It has the original's body.
type Copy struct {
	Message
	MoreKeys                []string // from CC and BCC
	Vhost, Connection, User string
	Channel                 uint16
	Queues                  []string // of a publish
	Queue                   string   // of a delivery; "" for a publish
	Redelivered             bool
}

// Key returns the copy's routing key. It cuts a name that is too long.
func (c *Copy) Key() string {
	if c.Queue == "" {
		return "publish." + string(c.Exchange[:min(len(c.Exchange), maxKey-len("publish."))])
	}
	return "deliver." + c.Queue[:min(len(c.Queue), maxKey-len("deliver."))]
}

// Encode returns the copy's properties, or false if they are too deeply nested for a consumer.
func (c *Copy) Encode(broker string) (amqp.RawProperties, bool) {
	const usual = 320 // bytes beside the original's properties
	b := binary.BigEndian.AppendUint16(make([]byte, 0, usual+len(c.Properties)), amqp.FlagHeaders)
	b, table := beginLong(b)
	b = appendText(b, "exchange_name", c.Exchange)
	b, keys := beginLong(appendName(b, "routing_keys", 'A'))
	b = appendLong(append(b, 'S'), c.RoutingKey)
	b = endLong(appendTexts(b, c.MoreKeys), keys)
	b, properties := beginLong(appendName(b, "properties", 'F'))
	b = endLong(appendProperties(b, c.Properties), properties)
	b = appendText(b, "node", broker)
	b = appendText(b, "vhost", c.Vhost)
	b = appendText(b, "connection", c.Connection)
	b = appendInteger(b, "channel", uint32(c.Channel))
	b = appendText(b, "user", c.User)
	switch {
	case c.Queue == "":
		begun, queues := beginLong(appendName(b, "routed_queues", 'A'))
		b = endLong(appendTexts(begun, c.Queues), queues)
	case c.Redelivered:
		b = appendInteger(b, "redelivered", 1)
	default:
		b = appendInteger(b, "redelivered", 0)
	}
	encoded := amqp.RawProperties(endLong(b, table))
	return encoded, len(c.headers()) == 0 || encoded.Valid()
}

// appendProperties appends an entry of a table for each property.
func appendProperties(b []byte, p amqp.RawProperties) []byte {
	for _, text := range [...]struct {
		flag uint16
		name string
	}{
		{amqp.FlagContentType, "content_type"}, {amqp.FlagContentEncoding, "content_encoding"},
		{amqp.FlagCorrelationID, "correlation_id"}, {amqp.FlagReplyTo, "reply_to"}, {amqp.FlagExpiration, "expiration"},
		{amqp.FlagMessageID, "message_id"}, {amqp.FlagType, "type"}, {amqp.FlagUserID, "user_id"},
		{amqp.FlagAppID, "app_id"},
	} {
		if value, ok := p.Text(text.flag); ok {
			b = appendText(b, text.name, value)
		}
	}
	if value, _ := p.Text(amqp.FlagClusterID); len(value) > 0 { // An empty one only marks a message from MQTT.
		b = appendText(b, "cluster_id", value)
	}
	if headers, ok := p.Headers(); ok {
		b = appendLong(appendName(b, "headers", 'F'), headers)
	}
	if p.IsPersistent() {
		b = appendInteger(b, "delivery_mode", 2)
	} else if p.Flags()&amqp.FlagDeliveryMode != 0 {
		b = appendInteger(b, "delivery_mode", 1)
	}
	if p.Flags()&amqp.FlagPriority != 0 {
		b = appendInteger(b, "priority", uint32(p.Priority()))
	}
	if seconds, ok := p.Timestamp(); ok {
		b = appendInteger(b, "timestamp", uint32(seconds))
	}
	return b
}

// These functions write a table without building an amqp.Table, which would allocate for each value.

func appendName(b []byte, name string, kind byte) []byte {
	return append(append(append(b, byte(len(name))), name...), kind)
}

func appendLong[T ~string | ~[]byte](b []byte, value T) []byte {
	return append(binary.BigEndian.AppendUint32(b, uint32(len(value))), value...)
}

func appendText[T string | []byte](b []byte, name string, value T) []byte {
	return appendLong(appendName(b, name, 'S'), value)
}

func appendTexts(b []byte, values []string) []byte {
	for _, value := range values {
		b = appendLong(append(b, 'S'), value)
	}
	return b
}

func appendInteger(b []byte, name string, n uint32) []byte {
	return binary.BigEndian.AppendUint32(appendName(b, name, 'I'), n)
}

// beginLong leaves room for a length, which endLong fills in.
func beginLong(b []byte) (extended []byte, at int) { return append(b, 0, 0, 0, 0), len(b) }

func endLong(b []byte, at int) []byte {
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-4))
	return b
}
