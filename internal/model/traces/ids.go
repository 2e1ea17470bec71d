package traces

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
)

// IDs holds all that people may know a message by.
type IDs struct {
	Message, Correlation []byte
	Parent               []byte // the W3C header traceparent
	RoutingKey           []byte
	Client               []byte // MQTT's id of the client that takes the step
}

// maxID bounds a recorded id, in bytes.
const maxID = 255

func (m *Message) ids() IDs {
	headers := m.headers()
	ids := IDs{Parent: bytesOf(headers, "traceparent"), RoutingKey: m.firstKey(), Client: []byte(m.Client)}
	ids.Message, _ = m.Properties.MessageID()
	ids.Correlation, _ = m.Properties.CorrelationID()
	if len(ids.Message) == 0 { // The other protocols' binary ids become headers.
		ids.Message = bytesOf(headers, "x-message-id")
	}
	if len(ids.Correlation) == 0 {
		ids.Correlation = bytesOf(headers, "x-correlation-id")
	}
	return ids
}

// IDs returns the ids that a step has recorded.
func (s *Step) IDs() IDs {
	return IDs{[]byte(s.MessageID), []byte(s.CorrelationID), []byte(s.Parent), []byte(cmp.Or(s.FirstKey, s.RoutingKey)), []byte(s.Client)}
}

// Include reports whether a text is one of the ids, in any spelling. REQUIRES: the text is not empty.
func (ids IDs) Include(text string) bool {
	want := []byte(text)
	if trace := TraceID(want); trace != nil {
		want = trace
	}
	for _, id := range [...][]byte{ids.Message, ids.Correlation, TraceID(ids.Parent)} {
		if string(id) == text || isSameNumber(id, want) {
			return true
		}
	}
	return string(ids.Client) == text || isTopicOf(want, ids.RoutingKey)
}

// TraceID returns the 32 digits of a traceparent that name its trace, or nil.
func TraceID(parent []byte) []byte {
	if len(parent) < 55 || parent[2] != '-' || parent[35] != '-' || parent[52] != '-' {
		return nil
	}
	return parent[3:35]
}

// appendNumber appends the bytes of a UUID, or of any id in hexadecimal digits. It returns nil for another text.
func appendNumber(dst, id []byte) []byte {
	id = bytes.Trim(bytes.TrimPrefix(id, []byte("urn:uuid:")), "{}")
	for group := range bytes.SplitSeq(id, []byte("-")) {
		var err error
		if dst, err = hex.AppendDecode(dst, group); err != nil {
			return nil
		}
	}
	return dst
}

// isSameNumber compares two spellings of a UUID, or a binary id and its digits.
func isSameNumber(id, text []byte) bool {
	var a, b [16]byte
	number := appendNumber(a[:0], text)
	if len(number) == len(a) && bytes.Equal(number, appendNumber(b[:0], id)) {
		return true
	}
	return len(number) > 0 && bytes.Equal(number, id) && isBinary(id)
}

func isBinary(id []byte) bool { return !utf8.Valid(id) || bytes.ContainsFunc(id, unicode.IsControl) }

// recorded returns an id as text.
func recorded(id []byte) string {
	if isBinary(id) {
		return hex.EncodeToString(id[:min(len(id), maxID/2)])
	}
	return string(id[:min(len(id), maxID)])
}

func isTopicOf(topic, key []byte) bool {
	var scratch [mqttstate.MaxKey]byte
	for form := range mqttstate.KeyForms {
		if bytes.Equal(form.AppendKey(scratch[:0], topic), key) {
			return true
		}
	}
	return bytes.Equal(topic, key)
}

// PartsOfID returns texts that a step with this id contains, however it spells the id.
func PartsOfID(text string) [][]byte {
	if id := []byte(text); TraceID(id) == nil && len(appendNumber(nil, id)) != 16 {
		return bytes.FieldsFunc(id, func(r rune) bool { return strings.ContainsRune("./+", r) })
	}
	return nil
}
