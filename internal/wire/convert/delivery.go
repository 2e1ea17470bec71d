package convert

import (
	"bytes"
	"encoding/binary"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const (
	headerDeath      = "x-death"
	headerDeliveries = "x-delivery-count"
	annotationDeaths = "x-opt-deaths"
)

// These headers hold what a message of MQTT has, and AMQP 0-9-1 has no property for.
const (
	HeaderMQTT          = "x-mqtt"
	HeaderResponseTopic = "x-reply-to-topic"
	HeaderCorrelation   = "x-correlation-id"
)

// History says what has happened to a message in its present queue.
type History struct {
	Redelivered bool
	// Returns counts how often the message has come back, and Failures how often that counted as a failure.
	Returns, Failures uint32
}

// AppendDelivery appends the sections of a message for a consumer, up to the bytes of m.Body. The caller
// appends these with Gaps.AppendBody. Unlike the output of AppendAMQP10, this one is never stored.
func AppendDelivery(dst []byte, m *Message, h History) ([]byte, Gaps) {
	e := encoder{delivers: true, history: h}
	e.properties.Load(m.Properties)
	return e.appendHead(dst, m, false)
}

// appendAcquisition appends the header's fields first-acquirer and delivery-count. As in RabbitMQ, both cover a
// dead letter's former queues.
func (e *encoder) appendAcquisition(dst []byte, f *fields) []byte {
	headers, _ := e.properties.Get(amqp.FlagHeaders)
	deaths, hasDied := amqp.RawTable(headers).Lookup(headerDeath)
	dst = amqp10.AppendBool(f.at(dst, 3), !e.history.Redelivered && !hasDied)
	if failures := e.history.Failures + countRejections(deaths); failures > 0 {
		dst = amqp10.AppendUint(f.at(dst, 4), failures)
	}
	return dst
}

// countRejections returns how often consumers have rejected a message, by its header x-death.
func countRejections(deaths amqp.RawField) (n uint32) {
	if deaths.Type != 'A' {
		return 0
	}
	for death, rest, ok := amqp.CutField(deaths.Bytes); ok; death, rest, ok = amqp.CutField(rest) {
		if death.Type != 'F' {
			continue
		}
		reason, _ := amqp.RawTable(death.Bytes).Lookup("reason")
		field, _ := amqp.RawTable(death.Bytes).Lookup("count")
		if count, _ := field.Integer(); count > 0 && string(reason.Bytes) == "rejected" {
			n += uint32(count)
		}
	}
	return n
}

// ofDevice returns the response topic, as a routing key, and the correlation data of a delivery that a client
// of MQTT has published. Each may be nil.
func (e *encoder) ofDevice() (responseKey, correlation []byte) {
	table, _ := e.properties.Get(amqp.FlagHeaders)
	headers := amqp.RawTable(table)
	if _, fromDevice := headers.Lookup(HeaderMQTT); !e.delivers || !fromDevice {
		return nil, nil
	}
	response, _ := headers.Lookup(HeaderResponseTopic)
	if id, ok := e.properties.Get(amqp.FlagCorrelationID); ok {
		return response.Bytes, id
	}
	id, _ := headers.Lookup(HeaderCorrelation)
	return response.Bytes, id.Bytes
}

// isBrokers reports whether the broker sets a header after the publish. Its value then replaces an annotation.
func isBrokers(key []byte) bool {
	switch string(key) {
	case headerDeath, headerOffset, "x-delay", "x-acquired-count":
		return true
	}
	return bytes.HasPrefix(key, []byte("x-first-death-")) || bytes.HasPrefix(key, []byte("x-last-death-"))
}

// appendOwnAnnotations appends the annotations that the publisher sent, except those that the broker sets.
func (e *encoder) appendOwnAnnotations(dst []byte, annotations amqp10.Value) (out []byte, keys int) {
	headers, _ := e.properties.Get(amqp.FlagHeaders)
	for r := annotations.Elements(); r.More(); {
		name, key := r.NextEncoded()
		_, value := r.NextEncoded()
		header := string(name.Bytes)
		switch header {
		case annotationExchange, annotationRoutingKey, AnnotationOriginal:
			continue
		case headerProducer, headerSequence:
			if e.delivers {
				continue
			}
		case headerDeliveries:
			if e.history.Returns > 0 {
				continue
			}
		case annotationDeaths:
			header = headerDeath
		}
		if isBrokers([]byte(header)) {
			if _, replaced := amqp.RawTable(headers).Lookup(header); replaced {
				continue
			}
		}
		dst, keys = append(append(dst, key...), value...), keys+1
	}
	return dst, keys
}

// appendDeaths appends the value of the header x-death as RabbitMQ's x-opt-deaths: an array of maps.
func appendDeaths(dst []byte, deaths amqp.RawField) []byte {
	dst, start := amqp10.BeginArray(dst, amqp10.OfMaps)
	n := 0
	for death, rest, ok := amqp.CutField(deaths.Bytes); ok; death, rest, ok = amqp.CutField(rest) {
		if death.Type != 'F' {
			continue
		}
		if table, err := amqp.RawTable(death.Bytes).Parse(); err == nil {
			dst, n = appendDeath(dst, table), n+1
		}
	}
	return amqp10.EndArray(dst, start, n)
}

func appendDeath(dst []byte, death amqp.Table) []byte {
	text := func(v any) []byte {
		s, _ := v.(string)
		return bytes.ToValidUTF8([]byte(s), []byte("?"))
	}
	start, keys := len(dst), 5
	dst = append(dst, make([]byte, 8)...)
	count, _ := amqp.Integer(death["count"])
	dst = amqp10.AppendString(amqp10.AppendSymbol(dst, "queue"), text(death["queue"]))
	dst = amqp10.AppendSymbol(amqp10.AppendSymbol(dst, "reason"), text(death["reason"]))
	dst = amqp10.AppendUlong(amqp10.AppendSymbol(dst, "count"), uint64(count))
	if at, ok := death["time"].(time.Time); ok {
		dst = amqp10.AppendTimestamp(amqp10.AppendSymbol(dst, "first-time"), at.UnixMilli())
		dst, keys = amqp10.AppendTimestamp(amqp10.AppendSymbol(dst, "last-time"), at.UnixMilli()), keys+2
	}
	dst = amqp10.AppendString(amqp10.AppendSymbol(dst, "exchange"), text(death["exchange"]))
	if ttl, ok := parseTTL(text(death["original-expiration"])); ok {
		dst, keys = amqp10.AppendUint(amqp10.AppendSymbol(dst, "ttl"), ttl), keys+1
	}
	dst, list := amqp10.BeginArray(amqp10.AppendSymbol(dst, "routing-keys"), amqp10.OfStrings)
	routingKeys, _ := death["routing-keys"].([]any)
	for _, key := range routingKeys {
		dst = append(binary.BigEndian.AppendUint32(dst, uint32(len(text(key)))), text(key)...)
	}
	dst = amqp10.EndArray(dst, list, len(routingKeys))
	binary.BigEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	binary.BigEndian.PutUint32(dst[start+4:], uint32(2*keys))
	return dst
}
