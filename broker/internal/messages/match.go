package messages

import (
	"bytes"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// matcher finds a text in messages.
type matcher struct {
	text    []byte
	scratch []byte
}

func newMatcher(text string) *matcher { return &matcher{text: lower([]byte(text))} }

// matches reports whether the text occurs in a message's body, properties, routing key or exchange
// name. It ignores ASCII case.
func (m *matcher) matches(c *entry.Content) bool {
	if len(m.text) == 0 {
		return true
	}
	for _, part := range [][]byte{c.RoutingKey, c.Exchange, c.Properties, c.Body} {
		if m.scratch = append(m.scratch[:0], part...); bytes.Contains(lower(m.scratch), m.text) {
			return true
		}
	}
	return false
}

// lower converts ASCII letters to lower case in place, and leaves other bytes unchanged.
func lower(b []byte) []byte {
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
	return b
}
