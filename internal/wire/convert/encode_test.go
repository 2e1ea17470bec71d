package convert

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	someUUID     = "urn:uuid:00010203-0405-0607-0809-0a0b0c0d0e0f"
	encodedValue = "\x00\x53\x77\xa1\x02hi"
)

var (
	someTime  = time.Unix(1700000000, 0).UTC()
	azureUUID = azure.UUID{0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15}

	// typical has each property that has an exact form in AMQP 1.0.
	typical = amqp.Properties{
		ContentType: "text/plain", ContentEncoding: "gzip", DeliveryMode: 2, Priority: 5, CorrelationID: "request-1",
		ReplyTo: "answers/é 1", Expiration: "60000", MessageID: someUUID, Timestamp: someTime, Type: "order", UserID: "guest", AppID: "shop",
		Headers: amqp.Table{"region": "north", "attempt": int32(3), "x-stream-filter-value": "north"},
	}
	simpleValues = amqp.Table{
		"null": nil, "bool": true, "b": int8(-1), "B": uint8(255), "s": int16(-2), "u": uint16(65535), "I": int32(-300),
		"i": uint32(math.MaxUint32), "l": int64(math.MinInt64), "f": float32(1.5), "d": 2.5, "S": "é", "x": []byte{0xff}, "T": someTime,
	}
)

func message(p amqp.Properties, body string) Message {
	return Message{Exchange: []byte("e"), RoutingKey: []byte("k"), Properties: p.Append(nil), Body: []byte(body)}
}

func withHeader(key string, value any) Message {
	return message(amqp.Properties{Headers: amqp.Table{key: value}}, "")
}

// withEntries returns a message with encoded headers, for those that amqp.Table can't express.
func withEntries(entries string) Message {
	var view amqp.PropertiesView
	view.Set(amqp.FlagHeaders, []byte(entries))
	return Message{Properties: view.Append(nil)}
}

func nested(depth int) (v any) {
	for range depth {
		v = []any{v}
	}
	return v
}

// published has a message for each rule. exact is true if the sections suffice to restore it.
var published = []struct {
	name  string
	exact bool
	m     Message
}{
	{"nothing", true, Message{Properties: amqp.RawProperties{0, 0}}},
	{"typical", true, message(typical, "body")},
	{"transient", true, message(amqp.Properties{DeliveryMode: 1}, "")},
	{"empty-properties", true, message(amqp.Properties{Present: 0xfffc &^ (amqp.FlagDeliveryMode | amqp.FlagExpiration | amqp.FlagClusterID)}, "")},
	{"simple-headers", true, message(amqp.Properties{Headers: simpleValues}, "")},
	{"nested-extension", true, withHeader("x-death", []any{amqp.Table{"count": int64(1), "é": []any{}}})},
	{"deepest-extension", true, withHeader("x-deep", nested(amqp.MaxTableDepth))},
	{"cc", true, withHeader("CC", []any{"a", "b"})},
	{"cc-text", true, withHeader("CC", "a")},
	{"long-text", true, withHeader("a", strings.Repeat("a", 256))},
	{"upper-case-uuid", true, message(amqp.Properties{CorrelationID: strings.Replace(someUUID, "f", "F", 1)}, "")},
	{"binary-user-and-reply", true, message(amqp.Properties{UserID: "\xff", ReplyTo: "/queues/%41\xff"}, "")},
	{"longest-expiration", true, message(amqp.Properties{Expiration: "4294967295"}, "")},
	{"encoded-body", true, message(amqp.Properties{Type: "amqp-1.0"}, encodedValue)},
	{"encoded-data", true, message(amqp.Properties{Type: "amqp-1.0"}, "\x00\x53\x75\xa0\x00")},
	{"encoded-header", true, message(amqp.Properties{Type: "amqp-1.0"}, "\x00\x53\x70\x45"+encodedValue)},
	{"encoded-garbage", true, message(amqp.Properties{Type: "amqp-1.0"}, encodedValue+"!")},
	{"cluster-id", false, message(amqp.Properties{ClusterID: "c"}, "")},
	{"delivery-mode", false, message(amqp.Properties{DeliveryMode: 3}, "")},
	{"expiration-word", false, message(amqp.Properties{Expiration: "soon"}, "")},
	{"expiration-zeros", false, message(amqp.Properties{Expiration: "007"}, "")},
	{"expiration-large", false, message(amqp.Properties{Expiration: "4294967296"}, "")},
	{"nanoseconds", false, message(amqp.Properties{Timestamp: time.Unix(someTime.UnixNano(), 0)}, "")},
	{"content-type", false, message(amqp.Properties{ContentType: "é"}, "")},
	{"content-encoding", false, message(amqp.Properties{ContentEncoding: "é"}, "")},
	{"binary-id", false, message(amqp.Properties{MessageID: "\xff"}, "")},
	{"binary-app", false, message(amqp.Properties{AppID: "\xff"}, "")},
	{"binary-type", false, message(amqp.Properties{Type: "\xff"}, "")},
	{"binary-route", false, Message{Exchange: []byte{0xff}, RoutingKey: []byte{0xfe}, Properties: amqp.RawProperties{0, 0}}},
	{"table", false, withHeader("a", amqp.Table{"b": "c"})},
	{"array", false, withHeader("a", []any{"b"})},
	{"decimal", false, withHeader("a", amqp.Decimal{Scale: 2, Value: 314})},
	{"binary-text", false, withHeader("a", "\xff")},
	{"binary-key", false, withHeader("\xff", "a")},
	{"binary-nested-key", false, withHeader("x-a", amqp.Table{"\xff": "a"})},
	{"extension-not-ascii", false, withHeader("x-é", "a")},
	{"reserved-exchange", false, withHeader("x-exchange", "other")},
	{"reserved-routing-key", false, withHeader("x-routing-key", "other")},
	{"reserved-type", false, withHeader("x-basic-type", "other")},
	{"reserved-cc", false, withHeader("x-cc", []any{"a"})},
	{"reserved-original", false, withHeader("x-opt-mirrormq-properties", []byte{0, 0})},
	{"field-type-L", false, withEntries("\x01aL\x00\x00\x00\x00\x00\x00\x00\x01")},
	{"boolean-2", false, withEntries("\x01at\x02")},
}

// canonical returns m as text, with its headers in a stable order.
func canonical(m Message) string {
	var view amqp.PropertiesView
	view.Load(m.Properties)
	var entries []string
	table, ok := view.Get(amqp.FlagHeaders)
	for key, value, rest, ok := amqp.RawTable(table).Cut(); ok; key, value, rest, ok = rest.Cut() {
		entries = append(entries, fmt.Sprintf("%q=%c%q", key, value.Type, value.Bytes))
	}
	slices.Sort(entries)
	if ok {
		view.Set(amqp.FlagHeaders, nil)
	}
	return fmt.Sprintf("%q %q %q %s %q", m.Exchange, m.RoutingKey, view.Append(nil), entries, m.Body)
}

func expectRoundTrip(t *testing.T, d *Decoder, m Message) {
	t.Helper()
	back := d.Decode(AppendAMQP10(nil, &m), -1)
	if got, want := canonical(back), canonical(m); got != want || back.Exchange == nil || back.RoutingKey == nil {
		t.Errorf("got %s, want %s with a route", got, want)
	}
}

func TestAMessageComesBackAsItWasPublished(t *testing.T) {
	var d Decoder
	for _, c := range published {
		t.Run(c.name, func(t *testing.T) {
			expectRoundTrip(t, &d, c.m)
			encoded := AppendAMQP10(nil, &c.m)
			var other azure.Message
			testsupport.Must(t, other.UnmarshalBinary(encoded))
			if _, hasOriginal := other.Annotations[AnnotationOriginal]; hasOriginal == c.exact {
				t.Errorf("the original properties are stored: %t, want %t", hasOriginal, !c.exact)
			}
		})
	}
}

// The file has a line for each message: its name, and its stored form. Add lines, but never change
// one: brokers of different releases must write the same bytes.
func TestTheStoredFormNeverChanges(t *testing.T) {
	text, err := os.ReadFile("testdata/stored.txt")
	testsupport.Must(t, err)
	lines := strings.Split(strings.TrimSpace(string(text)), "\n")
	if len(lines) != len(published) {
		t.Errorf("the file has %d lines, want %d", len(lines), len(published))
	}
	for _, c := range published {
		encoded, hasPrefix := bytes.CutPrefix(AppendAMQP10([]byte("prefix"), &c.m), []byte("prefix"))
		if line := c.name + " " + hex.EncodeToString(encoded); !hasPrefix || !slices.Contains(lines, line) {
			t.Errorf("the file lacks this line:\n%s", line)
		}
	}
}

func TestAnotherLibraryReadsTheSections(t *testing.T) {
	p := typical
	p.Headers = amqp.Table{"CC": []any{"a"}, "x-table": amqp.Table{"a": int32(1)}}
	for key, value := range simpleValues {
		p.Headers[key] = value
	}
	m := message(p, "body")
	var got azure.Message
	testsupport.Must(t, got.UnmarshalBinary(AppendAMQP10(nil, &m)))
	// The library returns local times.
	got.ApplicationProperties["T"] = got.ApplicationProperties["T"].(time.Time).UTC()
	*got.Properties.CreationTime = got.Properties.CreationTime.UTC()
	want := azure.Message{
		Header: &azure.MessageHeader{Durable: true, Priority: 5, TTL: time.Minute},
		Annotations: azure.Annotations{
			"x-exchange": "e", "x-routing-key": "k", "x-basic-type": "order", "x-cc": []any{"a"}, "x-table": map[string]any{"a": int32(1)},
		},
		Properties: &azure.MessageProperties{
			MessageID: azureUUID, UserID: []byte("guest"), ReplyTo: new("/queues/answers%2F%C3%A9%201"), CorrelationID: "request-1",
			ContentType: new("text/plain"), ContentEncoding: new("gzip"), CreationTime: &someTime, GroupID: new("shop"),
		},
		ApplicationProperties: simpleValues,
		Data:                  [][]byte{[]byte("body")},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v %+v %+v\nwant %+v %+v %+v", got, got.Header, got.Properties, want, want.Header, want.Properties)
	}

	m = message(amqp.Properties{Type: "amqp-1.0"}, encodedValue)
	got = azure.Message{}
	testsupport.Must(t, got.UnmarshalBinary(AppendAMQP10(nil, &m)))
	if got.Value != "hi" || got.Data != nil {
		t.Errorf("an encoded body is read as %v and %q, want the value hi", got.Value, got.Data)
	}
}

func TestConversionsDoNotAllocate(t *testing.T) {
	var d Decoder
	var encoded []byte
	for _, c := range published {
		if n := testing.AllocsPerRun(10, func() {
			encoded = AppendAMQP10(encoded[:0], &c.m)
			d.Decode(encoded, 1)
			FilterValue(encoded)
		}); n != 0 {
			t.Errorf("%s: %v allocations, want 0", c.name, n)
		}
	}
}

func FuzzRoundTrip(f *testing.F) {
	for _, c := range published {
		f.Add(c.m.RoutingKey, []byte(c.m.Properties), c.m.Body)
	}
	f.Fuzz(func(t *testing.T, key, properties, body []byte) {
		m := Message{Exchange: key, RoutingKey: key, Properties: properties, Body: body}
		if len(key) > 255 || len(properties) > maxProperties || !m.Properties.Valid() {
			return
		}
		if id, isPresent := m.Properties.Text(amqp.FlagClusterID); isPresent && len(id) == 0 {
			return // This only marks a message from MQTT, whose stored form lacks the mark.
		}
		expectRoundTrip(t, new(Decoder), m)
	})
}

func BenchmarkConvert(b *testing.B) {
	body, inexact := strings.Repeat("b", 100), typical
	inexact.Headers = amqp.Table{"region": "north", "trace": amqp.Table{"id": "1"}}
	for _, c := range []struct {
		name string
		p    amqp.Properties
	}{{"persistent", amqp.Properties{DeliveryMode: 2}}, {"typical", typical}, {"inexact", inexact}} {
		m := message(c.p, body)
		encoded := AppendAMQP10(nil, &m)
		b.Run("AppendAMQP10/"+c.name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				encoded = AppendAMQP10(encoded[:0], &m)
			}
		})
		b.Run("Decode/"+c.name, func(b *testing.B) {
			b.ReportAllocs()
			var d Decoder
			for b.Loop() {
				d.Decode(encoded, 1)
			}
		})
	}
}
