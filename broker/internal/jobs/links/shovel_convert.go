package links

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"net/url"
	"strconv"
	"strings"
	"time"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"
)

// This file converts messages between AMQP 0-9-1 and AMQP 1.0. Annotations and headers get the same
// names as in RabbitMQ.
const (
	typeAnnotation  = "x-basic-type"
	appIDAnnotation = "x-basic-app-id"
	// encodedBodyType marks a body that holds AMQP 1.0 sections instead of plain bytes.
	encodedBodyType = "amqp-1.0"
	// defaultPriority10 is the priority of an AMQP 1.0 message that states none.
	defaultPriority10 = 4
)

// deliveryOf converts an AMQP 1.0 message. Its subject becomes the routing key.
func deliveryOf(m *amqp10.Message) amqp.Delivery {
	d := amqp.Delivery{Headers: amqp.Table{}}
	for key, value := range m.Annotations {
		text, _ := value.(string)
		switch name := fmt.Sprint(key); {
		case name == typeAnnotation && len(text) <= maxName:
			d.Type = text
		case name == appIDAnnotation && len(text) <= maxName:
			d.AppId = text
		case strings.HasPrefix(name, "x-"):
			d.Headers[shortened(name)] = fieldOf(value)
		}
	}
	for name, value := range m.ApplicationProperties {
		d.Headers[shortened(name)] = fieldOf(value)
	}
	if h := m.Header; h != nil {
		if d.Priority = h.Priority; h.Durable {
			d.DeliveryMode = amqp.Persistent
		}
		if h.TTL > 0 {
			d.Expiration = strconv.FormatInt(h.TTL.Milliseconds(), 10)
		}
	}
	if m.Properties != nil {
		convertProperties(m.Properties, &d)
	}
	convertBody(m, &d)
	return d
}

func shortened(name string) string { return name[:min(len(name), maxName)] }

func convertProperties(p *amqp10.MessageProperties, d *amqp.Delivery) {
	// A value that is too long for its property becomes a header.
	short := func(header, text string) string {
		if len(text) <= maxName {
			return text
		}
		d.Headers[header] = text
		return ""
	}
	d.MessageId, d.CorrelationId = short("x-message-id", idText(p.MessageID)), short("x-correlation-id", idText(p.CorrelationID))
	d.UserId, d.ReplyTo = short("x-user-id", string(p.UserID)), short("x-reply-to", replyQueue(orEmpty(p.ReplyTo)))
	d.ContentType, d.ContentEncoding = short("x-content-type", orEmpty(p.ContentType)), short("x-content-encoding", orEmpty(p.ContentEncoding))
	d.RoutingKey = short("x-subject", orEmpty(p.Subject))
	if p.GroupID != nil {
		if d.Headers["x-group-id"] = *p.GroupID; d.AppId == "" && len(*p.GroupID) <= maxName {
			d.AppId = *p.GroupID
		}
	}
	if p.CreationTime != nil {
		d.Timestamp = *p.CreationTime
	}
}

// replyQueue returns the queue that an address of the form /queues/NAME names. It keeps other addresses.
func replyQueue(address string) string {
	if encoded, isQueue := strings.CutPrefix(address, "/queues/"); isQueue {
		if name, err := url.PathUnescape(encoded); err == nil {
			return name
		}
	}
	return address
}

func idText(id any) string {
	switch id := id.(type) {
	case nil:
		return ""
	case []byte:
		return string(id)
	}
	return fmt.Sprint(id)
}

func convertBody(m *amqp10.Message, d *amqp.Delivery) {
	switch value := m.Value.(type) {
	case string:
		d.Body = []byte(value)
	case []byte:
		d.Body = value
	default:
		if d.Body = m.GetData(); len(m.Data) > 1 {
			d.Body = bytes.Join(m.Data, nil)
		}
		if value != nil || len(m.Sequence) > 0 {
			// The error is ignored: the library has decoded these sections, so it can also encode them.
			d.Body, _ = (&amqp10.Message{Value: value, Sequence: m.Sequence}).MarshalBinary()
			d.Type = encodedBodyType
		}
	}
}

// fieldOf converts an AMQP 1.0 value to a header's value. A type that AMQP 0-9-1 lacks becomes text.
func fieldOf(value any) any {
	switch v := value.(type) {
	case nil, bool, int8, uint8, int16, uint16, int32, uint32, int64, float32, float64, string, []byte, time.Time:
		return v
	case uint64:
		if v <= math.MaxInt64 {
			return int64(v)
		}
	case []any:
		return convertList(v, fieldOf)
	case map[string]any:
		table := amqp.Table{}
		for name, item := range v {
			table[shortened(name)] = fieldOf(item)
		}
		return table
	}
	return fmt.Sprint(value)
}

func convertList(list []any, convert func(any) any) []any {
	converted := make([]any, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}

// message10Of returns the AMQP 1.0 form of a message, which the caller may change. A message from an
// AMQP 1.0 source keeps all its sections, except those that concern only one hop.
func message10Of(m *message) *amqp10.Message {
	sent := &amqp10.Message{
		Properties: &amqp10.MessageProperties{}, Annotations: amqp10.Annotations{}, ApplicationProperties: map[string]any{},
	}
	o, ok := m.original.(*amqp10.Message)
	if !ok {
		convertPublishing(&m.out.Publishing, sent)
		return sent
	}
	sent.Format, sent.Data, sent.Value, sent.Sequence, sent.Footer = o.Format, o.Data, o.Value, o.Sequence, o.Footer
	maps.Copy(sent.Annotations, o.Annotations)
	maps.Copy(sent.ApplicationProperties, o.ApplicationProperties)
	if o.Header != nil {
		sent.Header = &amqp10.MessageHeader{Durable: o.Header.Durable, Priority: o.Header.Priority, TTL: o.Header.TTL}
	}
	if o.Properties != nil {
		*sent.Properties = *o.Properties
	}
	return sent
}

func convertPublishing(from *amqp.Publishing, to *amqp10.Message) {
	to.Data = [][]byte{from.Body}
	to.Header = &amqp10.MessageHeader{Durable: from.DeliveryMode == amqp.Persistent, Priority: defaultPriority10}
	if from.Priority > 0 {
		to.Header.Priority = from.Priority
	}
	if milliseconds, err := strconv.ParseInt(from.Expiration, 10, 64); err == nil {
		to.Header.TTL = time.Duration(min(max(milliseconds, 1), math.MaxUint32)) * time.Millisecond
	}
	for name, text := range map[string]string{
		"message_id": from.MessageId, "correlation_id": from.CorrelationId, "user_id": from.UserId, "group_id": from.AppId,
		"reply_to": from.ReplyTo, "content_type": from.ContentType, "content_encoding": from.ContentEncoding,
	} {
		if text != "" {
			properties10[name](to.Properties, strings.ToValidUTF8(text, "\uFFFD"))
		}
	}
	if !from.Timestamp.IsZero() {
		to.Properties.CreationTime = &from.Timestamp
	}
	for name, text := range map[string]string{typeAnnotation: from.Type, appIDAnnotation: from.AppId} {
		if text != "" {
			to.Annotations[name] = value10Of(text)
		}
	}
	for name, value := range from.Headers {
		if name == wrappedHeader {
			continue
		}
		switch name = strings.ToValidUTF8(name, "\uFFFD"); value.(type) {
		case amqp.Table, []any: // Application properties may hold only simple values.
			if !strings.HasPrefix(name, "x-") {
				name = "x-opt-" + name
			}
			to.Annotations[name] = value10Of(value)
		default:
			to.ApplicationProperties[name] = value10Of(value)
		}
	}
}

// value10Of converts a header's value. AMQP 1.0 strings must be UTF-8, so other strings become binary.
func value10Of(value any) any {
	switch v := value.(type) {
	case string:
		if strings.ToValidUTF8(v, "") != v {
			return []byte(v)
		}
	case amqp.Decimal:
		return float64(v.Value) / math.Pow10(int(v.Scale))
	case []any:
		return convertList(v, value10Of)
	case amqp.Table:
		table := map[string]any{}
		for name, item := range v {
			table[strings.ToValidUTF8(name, "\uFFFD")] = value10Of(item)
		}
		return table
	}
	return value
}

// properties10 has a setter for each key of dest-properties.
var properties10 = map[string]func(*amqp10.MessageProperties, string){
	"message_id":        func(p *amqp10.MessageProperties, s string) { p.MessageID = s },
	"correlation_id":    func(p *amqp10.MessageProperties, s string) { p.CorrelationID = s },
	"user_id":           func(p *amqp10.MessageProperties, s string) { p.UserID = []byte(s) },
	"to":                func(p *amqp10.MessageProperties, s string) { p.To = &s },
	"subject":           func(p *amqp10.MessageProperties, s string) { p.Subject = &s },
	"reply_to":          func(p *amqp10.MessageProperties, s string) { p.ReplyTo = &s },
	"content_type":      func(p *amqp10.MessageProperties, s string) { p.ContentType = &s },
	"content_encoding":  func(p *amqp10.MessageProperties, s string) { p.ContentEncoding = &s },
	"group_id":          func(p *amqp10.MessageProperties, s string) { p.GroupID = &s },
	"reply_to_group_id": func(p *amqp10.MessageProperties, s string) { p.ReplyToGroupID = &s },
}

// rewriter10 returns a function that changes each AMQP 1.0 message as the shovel's "dest-" keys say.
func (s *shovel) rewriter10(a *Attempt) func(*amqp10.Message) {
	hop := s.hop(a)
	return func(m *amqp10.Message) {
		for name, text := range s.sections10.properties {
			properties10[name](m.Properties, text)
		}
		for name, text := range s.sections10.application {
			m.ApplicationProperties[name] = text
		}
		for name, text := range s.sections10.annotations {
			m.Annotations[name] = text
		}
		if s.addForwardHeaders {
			for _, name := range []string{"shovelled-by", "shovel-type", "shovel-name"} {
				m.ApplicationProperties[name] = hop[name]
			}
		}
		if s.addTimestamp {
			m.Properties.CreationTime = new(time.Now())
		}
		if len(m.Annotations) == 0 {
			m.Annotations = nil
		}
		if len(m.ApplicationProperties) == 0 {
			m.ApplicationProperties = nil
		}
	}
}
