package traces

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Message is a message in its encoded form.
type Message struct {
	Exchange, RoutingKey []byte
	Properties           amqp.RawProperties
	Body                 []byte
	Client               string // see IDs
	// IsArriving says that the headers come straight from a publisher that is no link, so they don't mark a Copy.
	IsArriving bool
}

func (m *Message) head() []byte { return m.Body[:min(len(m.Body), MaxBody)] }

func (m *Message) headers() amqp.RawTable {
	headers, _ := m.Properties.Headers()
	return headers
}

// bytesOf returns the encoded value of a table's entry, or nil.
func bytesOf(t amqp.RawTable, name string) []byte {
	field, _ := t.Lookup(name)
	return field.Bytes
}

// IsOfFirehose reports whether the message is a Copy. It goes by the headers, because dead-lettering, a move and a
// shovel change the exchange.
func (m *Message) IsOfFirehose() bool {
	if m.IsArriving {
		return false
	}
	headers := m.headers()
	for _, name := range [...]string{"exchange_name", "node", "vhost", "connection", "channel", "user"} {
		if _, found := headers.Lookup(name); !found {
			return false
		}
	}
	return true
}

// firstKey returns the routing key that the message had before it was first dead-lettered.
func (m *Message) firstKey() []byte {
	headers := m.headers()
	deaths := bytesOf(headers, "x-death")
	if deaths == nil {
		return m.RoutingKey
	}
	queue, reason := bytesOf(headers, "x-first-death-queue"), bytesOf(headers, "x-first-death-reason")
	first := m.RoutingKey
	for death, rest, ok := amqp.CutField(deaths); ok; death, rest, ok = amqp.CutField(rest) {
		// A message that came with an empty x-death never gets those two headers. Its oldest death is listed last.
		if queue == nil || (bytes.Equal(bytesOf(death.Bytes, "queue"), queue) && bytes.Equal(bytesOf(death.Bytes, "reason"), reason)) {
			key, _, _ := amqp.CutField(bytesOf(death.Bytes, "routing-keys"))
			first = key.Bytes
		}
	}
	return first
}

// fingerprint returns Step.Fingerprint. It is a sum, because dead-lettering changes the order of the headers. It
// leaves out the headers that a broker may add, remove or encode in another way.
func (m *Message) fingerprint() uint64 {
	id, _ := m.Properties.MessageID()
	correlation, _ := m.Properties.CorrelationID()
	timestamp, _ := m.Properties.Timestamp()
	numbers := binary.AppendUvarint(binary.AppendUvarint(nil, timestamp), uint64(len(m.Body)))
	sum := hashOf(m.firstKey(), id, correlation, numbers, m.head())
	for name, field, rest, ok := m.headers().Cut(); ok; name, field, rest, ok = rest.Cut() {
		if bytes.HasPrefix(name, []byte("x-")) {
			continue
		}
		if text, isPlain := textOf(field); isPlain {
			sum += hashOf(name, text)
		}
	}
	return sum
}

func hashOf(parts ...[]byte) uint64 {
	var scratch [sha256.Size]byte
	h := sha256.New()
	for _, part := range parts {
		h.Write(binary.AppendUvarint(scratch[:0], uint64(len(part))))
		h.Write(part)
	}
	return binary.BigEndian.Uint64(h.Sum(scratch[:0]))
}

// textOf returns false for a table, an array or no value.
func textOf(f amqp.RawField) ([]byte, bool) {
	if text, ok := f.Text(); ok {
		return text, true
	}
	return f.AsText()
}
