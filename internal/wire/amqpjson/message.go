package amqpjson

import (
	"errors"
	"strconv"
	"unicode/utf8"

	amqp091 "github.com/rabbitmq/amqp091-go"
	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// Message is a message as the commands print and read it. Its JSON has the field names of RabbitMQ's HTTP API.
type Message struct {
	Exchange, RoutingKey string
	Properties           amqp.Properties
	Body                 []byte

	// These fields are only printed.
	Redelivered bool
	Remaining   *uint32 // the number of messages left in the queue, if it is known
	Offset      *int64  // of a message in a stream
	// Missing is the number of bytes that were cut off the body. A Reader refuses a message that lacks any.
	Missing int
}

// FromDelivery returns the message of a delivery. The message shares its body and its headers.
func FromDelivery(d *amqp091.Delivery) Message {
	return Message{
		Exchange: d.Exchange, RoutingKey: d.RoutingKey, Body: d.Body, Redelivered: d.Redelivered,
		Properties: amqp.Properties{
			ContentType: d.ContentType, ContentEncoding: d.ContentEncoding, Headers: amqp.Table(d.Headers),
			DeliveryMode: d.DeliveryMode, Priority: d.Priority, CorrelationID: d.CorrelationId, ReplyTo: d.ReplyTo,
			Expiration: d.Expiration, MessageID: d.MessageId, Timestamp: d.Timestamp, Type: d.Type, UserID: d.UserId, AppID: d.AppId,
		},
	}
}

// AddHidden adds the properties that amqp091-go can't see: see amqp.RawProperties.Hidden. It reports whether they
// are well-formed.
func (m *Message) AddHidden(hidden amqp.RawProperties) bool {
	var p amqp.Properties
	if p.Parse(hidden.Hidden()) != nil {
		return false
	}
	m.Properties.Present, m.Properties.ClusterID = p.Present, p.ClusterID
	return true
}

// Hidden returns the properties that Publishing lacks, or nil.
func (m *Message) Hidden() amqp.RawProperties {
	p := m.Properties
	if len(p.Headers) > 0 { // They are not hidden, so they need not be encoded.
		p.Headers, p.Present = nil, p.Present&^amqp.FlagHeaders
	}
	return amqp.RawProperties(p.Append(nil)).Hidden()
}

// Publishing returns the body and the properties in the types of amqp091-go. Its headers are a copy, and never nil.
func (m *Message) Publishing() amqp091.Publishing {
	p := &m.Properties
	return amqp091.Publishing{
		ContentType: p.ContentType, ContentEncoding: p.ContentEncoding, Headers: tables.ForClient(p.Headers),
		DeliveryMode: p.DeliveryMode, Priority: p.Priority, CorrelationId: p.CorrelationID, ReplyTo: p.ReplyTo,
		Expiration: p.Expiration, MessageId: p.MessageID, Timestamp: p.Timestamp, Type: p.Type, UserId: p.UserID, AppId: p.AppID,
		Body: m.Body,
	}
}

// AppendJSON appends the message as one line of JSON, without a line ending.
func (m *Message) AppendJSON(dst []byte) []byte {
	dst = appendText(append(dst, `{"exchange":`...), m.Exchange)
	dst = appendText(append(dst, `,"routing_key":`...), m.RoutingKey)
	dst = append(strconv.AppendBool(append(dst, `,"redelivered":`...), m.Redelivered), ',')
	if m.Remaining != nil {
		dst = appendNumber(dst, "message_count", int64(*m.Remaining))
	}
	if m.Offset != nil {
		dst = appendNumber(dst, "offset", *m.Offset)
	}
	dst = append(Commands.AppendProperties(appendKey(dst, "properties"), &m.Properties), ',')
	dst = appendNumber(dst, "payload_bytes", int64(len(m.Body)+m.Missing))
	if utf8.Valid(m.Body) {
		dst = append(appendQuoted(appendKey(dst, "payload"), m.Body), `,"payload_encoding":"string"`...)
	} else {
		dst = append(appendBase64(appendKey(dst, "payload"), m.Body), `,"payload_encoding":"base64"`...)
	}
	if m.Missing > 0 {
		dst = append(dst, `,"payload_truncated":true`...)
	}
	named := append(dst, `,"property_types":`...)
	typed := Commands.AppendPropertyTypes(named, &m.Properties)
	if len(typed) == len(named) {
		typed = typed[:len(dst)]
	}
	return append(typed, '}')
}

// parseMessage refuses unknown fields, because a misspelt one would silently change the message.
// REQUIRES: v is valid JSON.
func parseMessage(v gjson.Result) (m Message, err error) {
	if !v.IsObject() {
		return m, want("a message, which is an object with a payload", v)
	}
	var properties, payload, encoding gjson.Result
	var types propertyTypes
	v.ForEach(func(key, field gjson.Result) bool {
		if field.Type == gjson.Null {
			return true
		}
		switch key.Str {
		case "exchange":
			m.Exchange, err = parseShortString(field)
		case "routing_key":
			m.RoutingKey, err = parseShortString(field)
		case "properties":
			properties = field
		case "property_types":
			types, err = parsePropertyTypes(field)
		case "payload":
			payload = field
		case "payload_encoding":
			encoding = field
		case "payload_truncated":
			if field.Type != gjson.False {
				err = errors.New("the file has only the beginning of this message's body")
			}
		case "payload_bytes", "redelivered", "message_count", "offset": // These describe a delivery.
		case "id", "state", "delivery_count", "age", "due_at", "stored_at": // The HTTP API's list of messages adds these.
		default:
			err = errors.New("unknown field: a message has exchange, routing_key, properties, property_types, payload and payload_encoding")
		}
		err = inField(key.Str, err)
		return err == nil
	})
	if err != nil {
		return m, err
	}
	if err := parseProperties(&m.Properties, properties, types); err != nil {
		return m, inField("properties", err)
	}
	m.Body, err = parsePayload(payload, encoding)
	return m, err
}

func parsePayload(payload, encoding gjson.Result) ([]byte, error) {
	switch {
	case !payload.Exists():
		return nil, inField("payload", errors.New("it is missing"))
	case payload.Type != gjson.String:
		return nil, inField("payload", want("a string (jq makes one with tojson)", payload))
	case encoding.Str == "base64":
		body, err := parseBase64(payload)
		return body, inField("payload", err)
	case encoding.Exists() && encoding.Str != "string":
		return nil, inField("payload_encoding", want(`"string" or "base64"`, encoding))
	}
	return []byte(payload.Str), nil
}
