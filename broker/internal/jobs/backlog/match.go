package backlog

import (
	"bytes"
	"fmt"
	"math"
	"slices"
	"strconv"
	"unicode"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// matcher finds a text in messages, ignoring case.
type matcher struct {
	text, scratch []byte
	delayed       bool // skip the names of headers, and the headers that hold the delay
}

func newMatcher(s Selection) *matcher {
	return &matcher{text: appendFolded(nil, []byte(s.Match)), delayed: s.Delayed}
}

// matches reports whether the text occurs in a message's body, routing key, exchange name, headers or text properties.
func (m *matcher) matches(c *entry.Content) bool {
	if len(m.text) == 0 || slices.ContainsFunc([][]byte{c.RoutingKey, c.Exchange, c.Body}, m.inBytes) {
		return true
	}
	var p amqp.Properties
	if p.Parse(c.Properties) != nil {
		return false
	}
	if m.delayed {
		queueargs.DeleteDelay(p.Headers)
	}
	return m.inValue([]any{
		p.Headers, p.MessageID, p.CorrelationID, p.ReplyTo, p.Type, p.AppID, p.UserID, p.ContentType, p.ContentEncoding, p.Expiration,
	})
}

// inValue searches a field value. It reads numbers as decimal text, and skips timestamps and booleans.
func (m *matcher) inValue(value any) bool {
	switch v := value.(type) {
	case []byte:
		return m.inBytes(v)
	case string, int8, uint8, int16, uint16, int32, uint32, int64:
		return m.inBytes(fmt.Append(nil, v))
	case float32:
		return m.inBytes(strconv.AppendFloat(nil, float64(v), 'f', -1, 32))
	case float64:
		return m.inBytes(strconv.AppendFloat(nil, v, 'f', -1, 64))
	case amqp.Decimal:
		return m.inBytes(fmt.Appendf(nil, "%.*f", v.Scale, float64(v.Value)/math.Pow10(int(v.Scale))))
	case []any:
		return slices.ContainsFunc(v, m.inValue)
	case amqp.Table:
		for name, field := range v {
			if m.inValue(field) || (!m.delayed && m.inValue(name)) {
				return true
			}
		}
	}
	return false
}

func (m *matcher) inBytes(b []byte) bool {
	m.scratch = appendFolded(m.scratch[:0], b)
	return bytes.Contains(m.scratch, m.text)
}

// appendFolded appends b with its letters in one case. Unlike bytes.ToLower, it keeps the bytes that are not UTF-8.
func appendFolded(dst, b []byte) []byte {
	for len(b) > 0 {
		r, size := utf8.DecodeRune(b)
		if r == utf8.RuneError {
			dst = append(dst, b[:size]...)
		} else {
			dst = utf8.AppendRune(dst, unicode.ToLower(unicode.ToUpper(r))) // Some letters have two lower cases.
		}
		b = b[size:]
	}
	return dst
}
