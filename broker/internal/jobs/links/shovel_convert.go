package links

import (
	"cmp"
	"errors"
	"maps"
	"strings"
	"time"
	"unicode/utf8"

	amqp10 "github.com/Azure/go-amqp"
	amqp "github.com/rabbitmq/amqp091-go"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
	codec10 "github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// A shovel converts messages by the rules of package convert. This file passes the libraries' messages
// through that package, and adds what programs expect of a shovel since release 0.3.0.
const (
	appIDAnnotation = "x-basic-app-id"
	groupHeader     = "x-group-id"
)

// deliveryOf converts an AMQP 1.0 message.
func deliveryOf(m *amqp10.Message) (amqp.Delivery, error) {
	plain := *m
	switch value := m.Value.(type) {
	case string:
		plain.Value, plain.Data = nil, [][]byte{[]byte(value)}
	case []byte:
		plain.Value, plain.Data = nil, [][]byte{value}
	}
	encoded, err := plain.MarshalBinary()
	if err != nil {
		return amqp.Delivery{}, err
	}
	var sections codec10.Message
	if !sections.Parse(encoded) {
		return amqp.Delivery{}, errors.New("its sections are malformed")
	}
	converted := new(convert.Decoder).Publish(&sections)
	var p codec.Properties
	if err := p.Parse(converted.Properties); err != nil {
		return amqp.Delivery{}, err
	}
	d := amqp.Delivery{
		Headers: ClientTable(p.Headers), ContentType: p.ContentType, ContentEncoding: p.ContentEncoding,
		DeliveryMode: p.DeliveryMode, CorrelationId: p.CorrelationID, ReplyTo: p.ReplyTo, Expiration: p.Expiration,
		MessageId: p.MessageID, Timestamp: p.Timestamp, Type: p.Type, UserId: p.UserID, AppId: p.AppID, Body: converted.Body,
	}
	if m.Header != nil {
		d.Priority = m.Header.Priority // The library doesn't encode the default priority.
	}
	if app, ok := d.Headers[appIDAnnotation].(string); ok && len(app) <= maxName {
		d.AppId = app
		delete(d.Headers, appIDAnnotation)
	}
	if p := m.Properties; p != nil {
		if p.GroupID != nil {
			d.Headers[groupHeader] = *p.GroupID
		}
		if d.RoutingKey = orEmpty(p.Subject); len(d.RoutingKey) > maxName {
			d.Headers["x-subject"], d.RoutingKey = d.RoutingKey, ""
		}
	}
	return d, nil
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
	maps.Copy(sent.Annotations, o.Annotations)
	maps.Copy(sent.ApplicationProperties, o.ApplicationProperties)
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
		Headers: headers10(from.Headers), ContentType: from.ContentType, ContentEncoding: from.ContentEncoding,
		DeliveryMode: cmp.Or(from.DeliveryMode, amqp.Transient), Priority: from.Priority, CorrelationID: from.CorrelationId,
		ReplyTo: from.ReplyTo, Expiration: from.Expiration, MessageID: from.MessageId, Timestamp: from.Timestamp,
		Type: from.Type, UserID: from.UserId, AppID: from.AppId,
	}
	if p.Expiration == "0" {
		p.Expiration = "1" // To the library, a ttl of 0 means none.
	}
	if _, err := codec.AppendTable(nil, p.Headers); err != nil {
		return nil, err
	}
	to := new(amqp10.Message)
	err := to.UnmarshalBinary(convert.AppendAMQP10(nil, &convert.Message{
		Exchange: []byte(from.Exchange), RoutingKey: []byte(from.Key), Properties: p.Append(nil), Body: from.Body,
	}))
	if err != nil {
		return nil, err
	}
	// Other brokers don't know the address /queues/NAME.
	if from.ReplyTo != "" {
		to.Properties.ReplyTo = new(strings.ToValidUTF8(from.ReplyTo, "\uFFFD"))
	}
	if app := strings.ToValidUTF8(from.AppId, "\uFFFD"); app != "" {
		to.Annotations[appIDAnnotation] = app
	}
	copyExtensions(p.Headers, to)
	return to, nil
}

// copyExtensions makes application properties of the simple headers x-…, which are only annotations so far.
func copyExtensions(headers codec.Table, to *amqp10.Message) {
	if to.ApplicationProperties == nil {
		to.ApplicationProperties = map[string]any{}
	}
	for name, value := range headers {
		if converted, ok := to.Annotations[name]; ok && !isNested(value) {
			if text, ok := value.(string); ok && utf8.ValidString(text) {
				converted = text // An annotation such as x-exchange may have another value.
			}
			to.ApplicationProperties[name] = converted
		}
	}
}

// headers10 gives tables and arrays names that make them annotations, because application properties
// can't hold them. So the header CC doesn't route the message again either.
func headers10(headers amqp.Table) codec.Table {
	converted := codecValue(headers).(codec.Table)
	delete(converted, wrappedHeader)
	for name, value := range converted {
		if isNested(value) && !strings.HasPrefix(name, "x-") {
			delete(converted, name)
			name = "x-opt-" + name
			converted[name[:min(len(name), maxName)]] = value
		}
	}
	return converted
}

func isNested(value any) bool {
	switch value.(type) {
	case codec.Table, []any:
		return true
	}
	return false
}

// codecValue reverses clientValue.
func codecValue(value any) any {
	switch v := value.(type) {
	case amqp.Table:
		table := make(codec.Table, len(v))
		for name, item := range v {
			table[name] = codecValue(item)
		}
		return table
	case []any:
		return convertList(v, codecValue)
	case amqp.Decimal:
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
