package convert

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

func annotateOnce(m *Message, key, value []byte) {
	m.Annotate(func(yield func(key, value []byte) bool) { yield(key, value) })
}

func plainMessage() Message {
	var sections amqp10.Message
	sections.Parse(amqp10.AppendBinary([]byte(dataSection), []byte("body")))
	return new(Decoder).Publish(&sections)
}

func TestRepeatedAnnotatingStaysWithinAFrame(t *testing.T) {
	m := plainMessage()
	for i := range 20 {
		annotateOnce(&m, fmt.Append(nil, "x-", i), amqp10.AppendBinary(nil, make([]byte, 8000)))
	}
	for _, size := range []int{len(m.Properties), len(m.Sections)} {
		if size/8000 != 15 {
			t.Errorf("got %d bytes, want the 15 annotations that fit", size)
		}
	}
}

func FuzzAnnotate(f *testing.F) {
	f.Add([]byte("x-why"), amqp10.AppendString(nil, "busy"))
	f.Fuzz(func(t *testing.T, key, value []byte) {
		v, rest, ok := amqp10.Cut(value)
		if !ok || !MayAnnotate(key, v) {
			return
		}
		m := plainMessage()
		annotateOnce(&m, key, value[:len(value)-len(rest)])
		head, gaps := AppendDelivery(nil, &m, History{})
		var got amqp10.Message
		if !m.Properties.Valid() || !got.Parse(gaps.AppendBody(head, m.Body)) || string(got.Data) != "body" {
			t.Errorf("got %q and %q, want a valid message for both protocols", m.Properties, head)
		}
	})
}
