package pumps

import (
	"bytes"
	"cmp"
	"errors"
	"maps"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"

	amqp10 "github.com/Azure/go-amqp"
	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
	codec10 "github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/internal/wire/tables"
)

// A shovel converts messages by the rules of package convert. This file passes the libraries' messages
// through that package, and adds what programs expect of a shovel.
const (
	appIDAnnotation = "x-basic-app-id"
	groupHeader     = "x-group-id"
)

// deliveryOf converts an AMQP 1.0 message.
func deliveryOf(m *amqp10.Message) (amqp091.Delivery, error) {
	sections, err := sectionsOf(m)
	if err != nil {
		return amqp091.Delivery{}, err
	}
	converted := new(convert.Decoder).Publish(sections)
	var p codec.Properties
	if err := p.Parse(converted.Properties); err != nil {
		return amqp091.Delivery{}, err
	}
	d := amqp091.Delivery{
		Headers: tables.ForClient(p.Headers), ContentType: p.ContentType, ContentEncoding: p.ContentEncoding,
		DeliveryMode: p.DeliveryMode, CorrelationId: p.CorrelationID, ReplyTo: p.ReplyTo, Expiration: p.Expiration,
		MessageId: p.MessageID, Timestamp: p.Timestamp, Type: p.Type, UserId: p.UserID, AppId: p.AppID, Body: converted.Body,
	}
	if m.Header != nil {
		d.Priority = m.Header.Priority // The library doesn't encode the default priority.
	}
	if app, ok := d.Headers[appIDAnnotation].(string); ok && len(app) <= MaxName {
		d.AppId = app
		delete(d.Headers, appIDAnnotation)
	}
	if p := m.Properties; p != nil {
		if p.GroupID != nil {
			d.Headers[groupHeader] = *p.GroupID
		}
		if d.RoutingKey = link.OrEmpty(p.Subject); len(d.RoutingKey) > MaxName {
			d.Headers["x-subject"], d.RoutingKey = d.RoutingKey, ""
		}
	}
	return d, nil
}

// sectionsOf encodes the parts of a message that have a form in AMQP 0-9-1.
func sectionsOf(m *amqp10.Message) (sections *codec10.Message, err error) {
	plain := &amqp10.Message{Header: m.Header, Data: m.Data}
	switch value := m.Value.(type) {
	case string:
		plain.Data = [][]byte{[]byte(value)}
	case []byte:
		plain.Data = [][]byte{value}
	default:
		plain.Value = encodable(value)
	}
	if len(plain.Data) > 1 {
		plain.Data = [][]byte{bytes.Join(plain.Data, nil)}
	}
	for _, list := range m.Sequence {
		plain.Sequence = append(plain.Sequence, convertList(list, encodable))
	}
	encoded, err := plain.MarshalBinary()
	if sections = new(codec10.Message); err == nil && !sections.Parse(encoded) {
		err = errors.New("its body is malformed")
	}
	encode := func(value any) codec10.Value {
		encoded, failure := (&amqp10.Message{Value: encodable(value)}).MarshalBinary()
		_, v, _, _ := codec10.CutSection(encoded)
		err = cmp.Or(err, failure)
		return v
	}
	sections.MessageAnnotations, sections.ApplicationProperties = encode(map[any]any(m.Annotations)), encode(m.ApplicationProperties)
	if p := m.Properties; p != nil { // AMQP 1.0, section 3.2.4, lists the fields.
		sections.Properties = encode([]any{
			p.MessageID, p.UserID, nil, nil, p.ReplyTo, p.CorrelationID, p.ContentType, p.ContentEncoding, nil, orNull(p.CreationTime), p.GroupID,
		})
	}
	return sections, err
}

// encodable replaces the strings that are not UTF-8 with symbols, which convert to the same text. RabbitMQ
// sends such strings, and the library refuses to encode them.
func encodable(value any) any {
	switch v := value.(type) {
	case *string:
		return encodable(orNull(v))
	case string:
		if !utf8.ValidString(v) {
			return amqp10.Symbol(v)
		}
	case []any:
		return convertList(v, encodable)
	case map[string]any:
		return encodableMap(v)
	case map[any]any:
		return encodableMap(v)
	}
	return value
}

func encodableMap[K comparable](m map[K]any) map[any]any {
	converted := make(map[any]any, len(m))
	for key, value := range m {
		converted[encodable(key)] = encodable(value)
	}
	return converted
}

func orNull[T any](p *T) any {
	if p == nil {
		return nil
	}
	return *p
}

// message10Of returns the AMQP 1.0 form of a message, which the caller may change. A message from an
// AMQP 1.0 source keeps all its sections, except those that concern only one hop.
func message10Of(m *message) (*amqp10.Message, error) {
	o, ok := m.original.(*amqp10.Message)
	if !ok {
		var err error
		if o, err = convertOutgoing(&m.out); err != nil {
			return nil, err
		}
	}
	sent := &amqp10.Message{
		Properties: &amqp10.MessageProperties{}, Annotations: amqp10.Annotations{}, ApplicationProperties: map[string]any{},
		Format: o.Format, Data: o.Data, Value: o.Value, Sequence: o.Sequence, Footer: o.Footer,
	}
	if len(sent.Data)+len(sent.Sequence) == 0 && sent.Value == nil {
		sent.Data = [][]byte{{}} // RabbitMQ refuses a message without a body, and the library forgets one that is null.
	}
	maps.Copy(sent.Annotations, o.Annotations)
	maps.Copy(sent.ApplicationProperties, o.ApplicationProperties)
	dropSourceHeaders(sent.Annotations)
	dropSourceHeaders(sent.ApplicationProperties)
	if o.Header != nil {
		sent.Header = &amqp10.MessageHeader{Durable: o.Header.Durable, Priority: o.Header.Priority, TTL: o.Header.TTL}
	}
	if o.Properties != nil {
		*sent.Properties = *o.Properties
	}
	return sent, nil
}

func convertOutgoing(from *Outgoing) (*amqp10.Message, error) {
	p := codec.Properties{
		DeliveryMode: cmp.Or(from.DeliveryMode, amqp091.Transient), Priority: from.Priority, CorrelationID: from.CorrelationId,
		MessageID: from.MessageId, Timestamp: from.Timestamp, Type: from.Type, UserID: from.UserId,
	}
	if milliseconds, err := strconv.ParseInt(from.Expiration, 10, 64); err == nil {
		p.Expiration = strconv.FormatInt(min(max(milliseconds, 1), math.MaxUint32), 10) // To the library, a ttl of 0 means none.
	}
	to := &amqp10.Message{Properties: &amqp10.MessageProperties{}}
	err := to.UnmarshalBinary(convert.AppendAMQP10(nil, &convert.Message{
		Exchange: []byte(from.Exchange), RoutingKey: []byte(from.Key), Properties: p.Append(nil), Body: from.Body,
	}))
	if err != nil {
		return nil, err
	}
	delete(to.Annotations, convert.AnnotationOriginal) // Only a stream reads it.
	// These texts pass as they are. Other brokers don't know the address /queues/NAME, for example.
	for name, text := range map[string]string{
		"reply_to": from.ReplyTo, "content_type": from.ContentType, "content_encoding": from.ContentEncoding, "group_id": from.AppId,
	} {
		if text != "" {
			Properties10[name](to.Properties, validText(text))
		}
	}
	if from.AppId != "" {
		to.Annotations[appIDAnnotation] = *to.Properties.GroupID
	}
	return to, addHeaders(to, from.Headers)
}

// addHeaders makes application properties of headers. Those can't hold tables and arrays, which therefore
// become annotations. So the header CC doesn't route the message again.
func addHeaders(to *amqp10.Message, headers amqp091.Table) error {
	to.ApplicationProperties = map[string]any{}
	for name, value := range headers {
		if name == wrappedHeader {
			continue
		}
		var one amqp10.Message
		encoded, err := convert.AppendField(codec10.AppendDescriptor(nil, codec10.SectionValue), codecValue(value))
		if err = cmp.Or(err, one.UnmarshalBinary(encoded)); err != nil {
			return err
		}
		name = validText(name)
		switch value.(type) {
		case amqp091.Table, []any:
			if !strings.HasPrefix(name, "x-") {
				name = "x-opt-" + name
			}
			to.Annotations[name] = one.Value
		default:
			to.ApplicationProperties[name] = one.Value
		}
	}
	return nil
}

func validText(text string) string { return strings.ToValidUTF8(text, "\uFFFD") }

// codecValue reverses tables.FieldForClient.
func codecValue(value any) any {
	switch v := value.(type) {
	case amqp091.Table:
		table := make(codec.Table, len(v))
		for name, item := range v {
			table[name] = codecValue(item)
		}
		return table
	case []any:
		return convertList(v, codecValue)
	case amqp091.Decimal:
		return codec.Decimal(v)
	}
	return value
}

func convertList(list []any, convert func(any) any) []any {
	converted := make([]any, len(list))
	for i, item := range list {
		converted[i] = convert(item)
	}
	return converted
}

// Properties10 has a setter for each key of dest-properties.
var Properties10 = map[string]func(*amqp10.MessageProperties, string){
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
