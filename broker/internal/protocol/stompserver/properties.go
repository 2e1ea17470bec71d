package stompserver

import (
	"bytes"
	"context"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// textProperties lists the headers that are properties with a text.
var textProperties = [...]struct {
	header string
	flag   uint16
	field  func(*amqp.Properties) *string
}{
	{"content-type", amqp.FlagContentType, func(p *amqp.Properties) *string { return &p.ContentType }},
	{"content-encoding", amqp.FlagContentEncoding, func(p *amqp.Properties) *string { return &p.ContentEncoding }},
	{"correlation-id", amqp.FlagCorrelationID, func(p *amqp.Properties) *string { return &p.CorrelationID }},
	{"reply-to", amqp.FlagReplyTo, func(p *amqp.Properties) *string { return &p.ReplyTo }},
	{"expiration", amqp.FlagExpiration, func(p *amqp.Properties) *string { return &p.Expiration }},
	{"amqp-message-id", amqp.FlagMessageID, func(p *amqp.Properties) *string { return &p.MessageID }},
	{"type", amqp.FlagType, func(p *amqp.Properties) *string { return &p.Type }},
	{"user-id", amqp.FlagUserID, func(p *amqp.Properties) *string { return &p.UserID }},
	{"app-id", amqp.FlagAppID, func(p *amqp.Properties) *string { return &p.AppID }},
}

// propertiesOf returns the encoded properties of a SEND.
func (c *connection) propertiesOf(ctx context.Context, f *stomp.Frame) (_ amqp.RawProperties, err error) {
	var p amqp.Properties
	for i := len(f.Headers) - 1; i >= 0; i-- { // Backwards, so that the first of repeated headers counts.
		if err := setProperty(&p, f.Headers[i]); err != nil {
			return nil, err
		}
	}
	if strings.HasPrefix(p.ReplyTo, tempPrefix) {
		if p.ReplyTo, err = c.replyQueue(ctx, p.ReplyTo); err != nil {
			return nil, err
		}
	}
	encoded := p.Append(nil)
	if most := c.server.MaxProperties; len(encoded) > most {
		return nil, refuse("Invalid header", "The headers take %d bytes, but an AMQP frame holds only %d", len(encoded), most)
	}
	return encoded, nil
}

func setProperty(p *amqp.Properties, h stomp.Header) error {
	switch string(h.Name) {
	case "destination", "content-length", "receipt", "transaction": // They are about the frame, not the message.
		return nil
	case "message-id":
		return refuse("Invalid header", "'message-id' is not allowed on 'SEND'.\n")
	case "persistent":
		p.DeliveryMode = 0
		if isTrue(string(h.Value)) {
			p.DeliveryMode = 2
		}
		return nil
	case "priority":
		n, err := number(h.Name, h.Value, 0, 255)
		p.Priority, p.Present = uint8(n), p.Present|amqp.FlagPriority
		return err
	case "timestamp":
		n, err := number(h.Name, h.Value, 0, 1<<62)
		p.Timestamp = time.Unix(n, 0)
		return err
	}
	for _, t := range textProperties {
		if t.header == string(h.Name) {
			*t.field(p) = string(h.Value)
			if len(h.Value) > maxName {
				return refuse("Invalid header", "%s is longer than %d bytes", t.header, maxName)
			}
			return nil
		}
	}
	if len(h.Name) > maxName {
		return refuse("Invalid header", "The name %.40q… is longer than %d bytes", h.Name, maxName)
	}
	var value any = string(h.Value)
	if string(h.Name) == "x-producer-sequence" { // The broker reads this header only as a number.
		n, err := number(h.Name, h.Value, 1, 1<<62)
		value = n
		if err != nil {
			return err
		}
	}
	base.Put((*map[string]any)(&p.Headers), string(h.Name), value)
	return nil
}

func isTrue(value string) bool { return strings.EqualFold(value, "true") }

func number[T string | []byte](header T, value []byte, least, most int64) (int64, error) {
	n, err := strconv.ParseInt(string(bytes.TrimSpace(value)), 10, 64)
	if err != nil || n < least || n > most {
		return 0, refuse("Invalid header", "%s %.40q: want a whole number from %d to %d", header, value, least, most)
	}
	return n, nil
}

// appendProperties appends a message's properties as headers. It omits bytes, tables and arrays, as RabbitMQ does.
func appendProperties(dst []byte, v stomp.Version, p amqp.RawProperties) []byte {
	for _, t := range textProperties {
		value, found := p.Text(t.flag)
		if found && t.flag == amqp.FlagReplyTo && !hasKnownPrefix(string(value)) {
			value = append([]byte(replyPrefix), value...)
		}
		if found {
			dst = stomp.AppendHeader(dst, v, t.header, value)
		}
	}
	if p.IsPersistent() {
		dst = append(dst, "persistent:true\n"...)
	}
	if p.Flags()&amqp.FlagPriority != 0 {
		dst = stomp.AppendHeader(dst, v, "priority", strconv.Itoa(int(p.Priority())))
	}
	if seconds, found := p.Timestamp(); found {
		dst = stomp.AppendHeader(dst, v, "timestamp", strconv.FormatUint(seconds, 10))
	}
	rest, _ := p.Headers()
	for name, field, rest, ok := rest.Cut(); ok; name, field, rest, ok = rest.Cut() {
		if value, isText := field.AsText(); isText && !isReserved(name) {
			dst = stomp.AppendHeader(dst, v, name, value)
		}
	}
	return dst
}

// isReserved reports whether a client could take a message's header for one that the broker vouches for. Many
// clients take the last of repeated headers, and some trim the names. So a sender could make them ack another
// message, or show them a user-id that the broker has not checked.
func isReserved(name []byte) bool {
	const byteOrderMark = '\ufeff' // JavaScript counts it as a space.
	name = bytes.TrimFunc(name, func(r rune) bool { return r <= ' ' || r == byteOrderMark || unicode.IsSpace(r) })
	switch string(name) {
	case "", "destination", "message-id", "subscription", "ack", "redelivered", "content-length":
		return true
	}
	return bytes.EqualFold(name, []byte("user-id"))
}
