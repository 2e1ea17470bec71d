package traces

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Filter selects the messages of one vhost that meet all its conditions. An empty field is no condition.
type Filter struct {
	Vhost     string `json:"vhost"`
	MessageID string `json:"message_id,omitempty"`
	// AnyID lets MessageID match each of a message's IDs.
	AnyID bool `json:"any_id,omitempty"`
	// Header names a header that the message must have. Value is its text, or its number or boolean as text.
	Header string `json:"header,omitempty"`
	Value  string `json:"value,omitempty"`
	// RoutingKey is a pattern as in a topic exchange. A dead letter also matches by its first routing key.
	RoutingKey string `json:"routing_key,omitempty"`
	// Bodies asks for Step.Body.
	Bodies bool `json:"bodies,omitempty"`
}

func (f *Filter) matches(m *Message) bool {
	if f.MessageID != "" && !f.matchesID(m) {
		return false
	}
	if f.Header != "" {
		field, found := m.headers().Lookup(f.Header)
		if !found || (f.Value != "" && !readsAs(field, f.Value)) {
			return false
		}
	}
	if f.RoutingKey == "" || MatchesKey(f.RoutingKey, m.RoutingKey) {
		return true
	}
	first := m.firstKey()
	return !bytes.Equal(first, m.RoutingKey) && MatchesKey(f.RoutingKey, first)
}

func (f *Filter) matchesID(m *Message) bool {
	if f.AnyID {
		return m.ids().Include(f.MessageID)
	}
	id, _ := m.Properties.MessageID()
	return string(id) == f.MessageID
}

// readsAs reports whether a value has the given text. It allocates nothing for texts and integers.
func readsAs(field amqp.RawField, want string) bool {
	if n, ok := field.Integer(); ok {
		var digits [20]byte
		return string(strconv.AppendInt(digits[:0], n, 10)) == want
	}
	text, ok := textOf(field)
	return ok && string(text) == want
}

// MatchesKey matches a key as a topic exchange does. After a mismatch, only the latest "#" takes one more word,
// so the time is at most quadratic.
func MatchesKey(pattern string, key []byte) bool {
	p, k := 0, 0 // where the next words begin; beyond the length if there are none
	if len(key) == 0 {
		k = 1
	}
	afterHash, untaken := -1, 0
	for k <= len(key) {
		hasWord := p <= len(pattern)
		want, _, _ := strings.Cut(pattern[min(p, len(pattern)):], ".")
		word := firstWord(key[k:])
		switch {
		case want == "#":
			p += len("#.")
			afterHash, untaken = p, k
		case hasWord && (want == "*" || want == string(word)):
			p += len(want) + 1
			k += len(word) + 1
		case afterHash >= 0:
			untaken += len(firstWord(key[untaken:])) + 1
			p, k = afterHash, untaken
		default:
			return false
		}
	}
	for p < len(pattern) && (pattern[p:] == "#" || strings.HasPrefix(pattern[p:], "#.")) {
		p += len("#.")
	}
	return p > len(pattern)
}

func firstWord(key []byte) []byte {
	if dot := bytes.IndexByte(key, '.'); dot >= 0 {
		return key[:dot]
	}
	return key
}
