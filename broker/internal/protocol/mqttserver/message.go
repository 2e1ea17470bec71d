package mqttserver

import (
	"bytes"
	"encoding/binary"
	"strconv"
	"time"
	"unicode"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Queues store messages with the properties of AMQP 0-9-1. This file converts an MQTT message to that form and back.
// The fields that AMQP can't express travel in one header, the envelope. The package's comment has its format.

// The headers of a message in a queue. The response topic and the correlation data use RabbitMQ's headers. The last
// two name a producer and number its messages, so that queues can drop a repeat.
const (
	envelopeHeader, responseHeader, correlationHeader = convert.HeaderMQTT, convert.HeaderResponseTopic, convert.HeaderCorrelation
	producerHeader, sequenceHeader                    = "x-producer", "x-producer-sequence"
)

// A body that consists of encoded sections of AMQP 1.0 has this type in AMQP 0-9-1, and this content type in MQTT.
const encodedType, encodedContentType = "amqp-1.0", "message/vnd.rabbitmq.amqp"

// message is an application message. It is immutable once a sender has it, because several senders may share it.
type message struct {
	topic, payload []byte
	kept           *messaging.Body // replaces payload for a large message, whose body stays in its queue until it is sent
	properties     mqtt.Properties // the properties of MQTT 5 that subscribers get unchanged, such as the content type
	uid            uint64          // a random id at QoS 2, by which a repeat is recognized; otherwise 0, but see publication.retain
	origin         uint64          // the hash of the publisher's client id, or 0; the option No Local compares it
	born           int64           // when the lifetime began, in milliseconds of the cluster's time; valid only if expires is set
	lifetime       uint32          // in seconds; valid only if expires is set
	qos            byte
	retain         bool
	expires        bool
	hasValidTopic  bool // MQTT allows the topic; an AMQP client's routing key may be anything
	isFromMQTT     bool // an MQTT client has published it, so the topic is exact
}

// remaining returns the seconds that are left of the message's life. REQUIRES: m.expires.
func (m *message) remaining(now time.Time) (seconds uint32, alive bool) {
	waited := max(now.UnixMilli()-m.born, 0)
	return m.lifetime - uint32(min(waited/1000, int64(m.lifetime))), waited <= int64(m.lifetime)*1000
}

// trustQueue gives a message one more second if its queue has just delivered it, although it seems to have expired.
// The queue knows better, because born may be the time of another cluster, or the wall clock of release 0.7.0.
func (m *message) trustQueue(d *messaging.Delivery, clock *clustertime.Clock) {
	if !m.expires {
		return
	}
	_, queueKnowsExpiry := d.Properties.Text(amqp.FlagExpiration)
	now := clock.Now()
	if _, alive := m.remaining(now); !alive && queueKnowsExpiry {
		m.born = now.UnixMilli() + 1000 - 1000*int64(m.lifetime)
	}
}

func (m *message) appendEnvelope(dst []byte) []byte {
	dst = varint.AppendFlags(append(dst, 0, m.qos), m.retain, m.expires)
	for _, n := range [...]uint64{m.uid, m.origin, uint64(m.lifetime), uint64(m.born)} {
		dst = binary.AppendUvarint(dst, n)
	}
	return varint.AppendBytes(varint.AppendBytes(dst, m.topic), []byte(m.properties))
}

// parseMessage decodes an envelope and the payload after it. It returns nil for anything else, because an
// AMQP client can write any header. The message points into b.
func parseMessage(b []byte) *message {
	r := varint.NewReader(b)
	version, m := r.Byte(), &message{qos: r.Byte()}
	r.Flags(&m.retain, &m.expires)
	m.uid, m.origin, m.lifetime, m.born = r.Uvarint(), r.Uvarint(), uint32(r.Uvarint()), int64(r.Uvarint())
	m.topic, m.properties = r.Bytes(), r.Bytes()
	if r.Failed() || version != 0 || m.qos > 2 || !mqtt.IsContent(m.properties) {
		return nil
	}
	m.payload, m.hasValidTopic = r.Rest(), mqtt.IsTopic(m.topic)
	m.isFromMQTT = true
	return m
}

// retained converts the message to the record that the topology retains under its routing key. A message without a
// payload gives an empty record, which deletes the key's retained message.
func (m *message) retained(form mqttstate.KeyForm) *mqttstate.Retained {
	r := &mqttstate.Retained{Key: string(form.AppendKey(nil, m.topic))}
	if len(m.payload) > 0 {
		r.Message = append(m.appendEnvelope(nil), m.payload...)
	}
	if m.expires {
		r.Expires = m.born + int64(m.lifetime)*1000
	}
	return r
}

// plainProperties are the AMQP properties of a message without an envelope, for QoS 0 and 1. Their empty cluster-id
// tells the topic a/b from an AMQP client's key a.b, which the filter a.b gets too. AMQP no longer uses that property,
// so unlike a header, it changes nothing for AMQP's consumers.
var plainProperties = [2]amqp.RawProperties{
	(&amqp.Properties{DeliveryMode: 1, Present: amqp.FlagClusterID}).Append(nil),
	(&amqp.Properties{DeliveryMode: 2, Present: amqp.FlagClusterID}).Append(nil),
}

// encodeProperties returns the message's properties for AMQP. The sequence is 0 unless the message is published by
// an idempotent producer.
func (m *message) encodeProperties(form mqttstate.KeyForm, producer, sequence uint64) amqp.RawProperties {
	// A message needs no envelope if its routing key and its delivery mode describe it completely. A topic with a
	// dot needs one, because its routing key may not tell the dot from a slash.
	if m.qos < 2 && !m.retain && m.origin == 0 && len(m.properties) == 0 && !m.expires && !hasDot(m.topic) {
		return plainProperties[m.qos]
	}
	p := m.amqpProperties(form)
	p.Headers[envelopeHeader] = m.appendEnvelope(nil)
	if sequence > 0 {
		p.Headers[producerHeader], p.Headers[sequenceHeader] = mqttstate.ProducerPrefix+strconv.FormatUint(producer, 16), int64(sequence)
	}
	return p.Append(nil)
}

// amqpProperties returns the properties that RabbitMQ gives a message.
func (m *message) amqpProperties(form mqttstate.KeyForm) *amqp.Properties {
	p := &amqp.Properties{DeliveryMode: 1 + min(m.qos, 1), Headers: amqp.Table{}}
	if m.expires {
		const tenYears = 315_360_000 // the longest expiration
		p.Expiration = strconv.FormatUint(1000*uint64(min(m.lifetime, tenYears)), 10)
	}
	// AMQP limits a content type, a correlation id and a header's name to maxKey bytes, as it does a routing key.
	for id, v := range m.properties.All() {
		switch name := string(v.Name); {
		case id == mqtt.ContentType && len(v.Data) <= maxKey:
			p.ContentType = string(v.Data)
		case id == mqtt.CorrelationData && len(v.Data) <= maxKey && mqtt.IsText(v.Data):
			p.CorrelationID = string(v.Data)
		case id == mqtt.CorrelationData:
			p.Headers[correlationHeader] = string(v.Data)
		case id == mqtt.ResponseTopic:
			p.Headers[responseHeader] = string(form.AppendKey(nil, v.Data))
		case id != mqtt.UserProperty:
			// Only the envelope keeps the other properties.
		case len(name) > maxKey || p.Headers[name] != nil:
			// Only the envelope keeps a user property with a long or repeated name.
		case name == producerHeader || name == sequenceHeader || name == "CC" || name == "BCC":
			// Only the envelope keeps these too. The broker interprets headers with these names, and could refuse the
			// whole message because of a user property's text in one of them.
		default:
			p.Headers[name] = string(v.Data)
		}
	}
	return p
}

// messageOf copies a delivery into a message. It ignores an envelope whose topic doesn't fit the routing key. An
// AMQP client can publish any envelope, and its permissions were checked only for the routing key.
func messageOf(d *messaging.Delivery, form mqttstate.KeyForm) (m *message) {
	headers, _ := d.Properties.Headers()
	if envelope, found := headers.Lookup(envelopeHeader); found {
		m = parseMessage(bytes.Clone(envelope.Bytes))
	}
	// One allocation holds the copies of the key and of the payload. Without an envelope, the key's copy is
	// converted to the topic in place.
	texts := make([]byte, 0, len(d.RoutingKey)+d.Size)
	texts = append(texts, d.RoutingKey...)
	texts = append(texts, d.Body...)
	texts = append(texts, d.LargeBody...)
	key, payload := texts[:len(d.RoutingKey)], texts[len(d.RoutingKey):]
	if m == nil || !bytes.Equal(form.AppendKey(nil, m.topic), key) {
		m = &message{topic: form.AppendTopic(key[:0], key), properties: propertiesOf(d.Properties, d.Exchange, form)}
		m.hasValidTopic = mqtt.IsTopic(m.topic)
		mark, isMarked := d.Properties.Text(amqp.FlagClusterID)
		m.isFromMQTT = isMarked && len(mark) == 0
		if d.Properties.IsPersistent() {
			m.qos = 1
		}
	}
	if _, hasCC := headers.Lookup("CC"); hasCC || len(d.BCC) > 0 { // An AMQP client has passed it on with further keys.
		m.isFromMQTT = false
	}
	m.payload = payload
	return m
}

// dottedTopicOf returns the topic in a delivery's envelope if it has a dot and fits the routing key, and otherwise nil.
func dottedTopicOf(headers amqp.RawTable, key []byte, form mqttstate.KeyForm) []byte {
	envelope, _ := headers.Lookup(envelopeHeader)
	if !hasDot(envelope.Bytes) {
		return nil
	}
	m := parseMessage(envelope.Bytes)
	if m == nil || !hasDot(m.topic) || !bytes.Equal(form.AppendKey(nil, m.topic), key) {
		return nil
	}
	return m.topic
}

// queuedMessageOf is like messageOf, but leaves a large payload in its queue.
func queuedMessageOf(d *messaging.Delivery, form mqttstate.KeyForm) *message {
	if d.LargeBody == nil {
		return messageOf(d, form)
	}
	head := *d
	head.LargeBody, head.Size = nil, 0
	m := messageOf(&head, form)
	m.kept = d.KeepBody()
	return m
}

// payloadSize also counts a payload that is kept in its queue.
func (m *message) payloadSize() int {
	if m.kept != nil {
		return m.kept.Size()
	}
	return len(m.payload)
}

// isPlain reports whether a text is valid in MQTT and has no control character, such as the newline in a stack trace.
// Clients that use mosquitto's library disconnect at such a character, and would get the same message again after
// they have reconnected. So propertiesOf leaves out the texts that are not plain.
func isPlain(b []byte) bool { return mqtt.IsText(b) && !bytes.ContainsFunc(b, unicode.IsControl) }

// responseKey returns the routing key for replies, or nil. The key is in responseHeader, or else in reply-to, where a
// client of AMQP 1.0 puts an address of the form /exchanges/NAME/KEY. That address must name the given exchange.
func responseKey(from amqp.RawProperties, exchange []byte) []byte {
	headers, _ := from.Headers()
	if field, found := headers.Lookup(responseHeader); found {
		return field.Bytes
	}
	address, _ := from.Text(amqp.FlagReplyTo)
	rest, isExchange := bytes.CutPrefix(address, []byte("/exchanges/"))
	if name, key, _ := bytes.Cut(rest, []byte("/")); isExchange && bytes.Equal(convert.AppendUnescaped(nil, name), exchange) {
		return convert.AppendUnescaped(nil, key)
	}
	return nil
}

// propertiesOf converts the properties of a message that an AMQP client has sent to the exchange.
func propertiesOf(from amqp.RawProperties, exchange []byte, form mqttstate.KeyForm) (p mqtt.Properties) {
	if kind, _ := from.Text(amqp.FlagType); string(kind) == encodedType {
		p = p.With(mqtt.ContentType, []byte(encodedContentType))
	} else if text, found := from.Text(amqp.FlagContentType); found && isPlain(text) {
		p = p.With(mqtt.ContentType, text)
	}
	headers, _ := from.Headers()
	if id, found := from.CorrelationID(); found {
		p = p.With(mqtt.CorrelationData, id)
	} else if field, found := headers.Lookup(correlationHeader); found && len(field.Bytes) <= 0xffff {
		p = p.With(mqtt.CorrelationData, field.Bytes)
	}
	if key := responseKey(from, exchange); mqtt.IsTopic(key) && isPlain(key) {
		p = p.With(mqtt.ResponseTopic, form.AppendTopic(nil, key))
	}
	for name, field, rest, ok := headers.Cut(); ok; name, field, rest, ok = rest.Cut() {
		switch string(name) {
		case envelopeHeader, responseHeader, correlationHeader: // These become no user properties.
		default:
			if text, is := field.AsText(); is && isPlain(name) && isPlain(text) {
				p = p.With(mqtt.UserProperty, name, text)
			}
		}
	}
	return p
}
