package entry

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// Content is a message as the log keeps it. Properties is the payload of the
// AMQP content header after the body size (property flags and property list,
// AMQP 0-9-1 section 4.2.6.1), passed through as the publisher sent it.
//
// Encoding, each length a uvarint:
//
//	exchange length | exchange | key length | routing key |
//	properties length | properties | body (the rest)
//
// From format level 2 on, the properties field of a message with BCC keys is:
//
//	0x00 0x01 | keys length | keys | properties
//
// From format level 4 on, the properties of a message with sections are, also within that field:
//
//	0x00 0x03 | sections length | sections | properties
//
// From format level 6 on, the field of an inherited message's copy begins with a mark:
//
//	0x00 0x07 | field
//
// From format level 5 on, the whole field of a relocated message may follow its origin:
//
//	0x00 0x05 | group (4 bytes) | session (8 bytes) | field
type Content struct {
	Exchange   []byte
	RoutingKey []byte
	Properties []byte
	Body       []byte
	// BCC holds the routing keys of the publisher's BCC header. The keys are used if the message is
	// dead-lettered, and must never be shown to a client.
	BCC Keys
	// Sections holds what a client of AMQP 1.0 has sent besides the body: see convert.Message. Only
	// other clients of AMQP 1.0 get it.
	Sections []byte
	// Origin is valid only in the message's own queue. So Field and Append leave it out.
	Origin Origin
	// IsInherited says that the message comes from a lost site, which may have delivered it from any queue on its way.
	// So it keeps the redelivered flag, also as a dead letter or after a move.
	IsInherited bool
}

// ErrContent is returned for bytes that are not an encoded Content.
var ErrContent = errors.New("entry: malformed message content")

// ContentSize returns the length of a content's encoding, given the lengths of its parts.
func ContentSize(exchange, key, properties, body int) int {
	return uvarintLen(exchange) + exchange + uvarintLen(key) + key + uvarintLen(properties) + properties + body
}

// AppendContentHead appends the encoding of a Content without its body. The caller appends the body
// as the frames arrive.
func AppendContentHead(dst, exchange, key, properties []byte) []byte {
	dst = appendBytes(dst, exchange)
	dst = appendBytes(dst, key)
	return appendBytes(dst, properties)
}

// Append appends the content's encoding.
func (c *Content) Append(dst []byte) []byte {
	return append(AppendContentHead(dst, c.Exchange, c.RoutingKey, c.Field()), c.Body...)
}

// Field returns the properties with their hidden parts, as the encoding has them.
func (c *Content) Field() []byte {
	return withInherited(WithBCC(withSections(c.Properties, c.Sections), c.BCC), c.IsInherited)
}

// ParseContent decodes b without copying: the result aliases b.
func ParseContent(b []byte) (Content, error) {
	var c Content
	var ok bool
	if c.Exchange, b, ok = cutBytes(b); !ok {
		return Content{}, fmt.Errorf("%w: exchange", ErrContent)
	}
	if c.RoutingKey, b, ok = cutBytes(b); !ok {
		return Content{}, fmt.Errorf("%w: routing key", ErrContent)
	}
	if c.Properties, b, ok = cutBytes(b); !ok {
		return Content{}, fmt.Errorf("%w: properties", ErrContent)
	}
	c.Properties, c.Origin = cutOrigin(c.Properties)
	c.Properties, c.IsInherited = cutInherited(c.Properties)
	if hasBCC(c.Properties) {
		if c.Properties, c.BCC = CutBCC(c.Properties); len(c.BCC) == 0 {
			return Content{}, fmt.Errorf("%w: BCC keys", ErrContent)
		}
	}
	if c.Properties, c.Sections = cutSections(c.Properties); c.Properties == nil {
		return Content{}, fmt.Errorf("%w: sections", ErrContent)
	}
	c.Body = b
	return c, nil
}

func appendBytes(dst, b []byte) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(b))), b...)
}

func cutBytes(b []byte) (head, rest []byte, ok bool) {
	n, w := binary.Uvarint(b)
	if w <= 0 || n > uint64(len(b)-w) {
		return nil, nil, false
	}
	return b[w : w+int(n) : w+int(n)], b[w+int(n):], true
}

func uvarintLen(n int) int {
	w := 1
	for n >= 0x80 {
		n >>= 7
		w++
	}
	return w
}
