package convert

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func marshal(t testing.TB, m azure.Message) []byte {
	t.Helper()
	encoded, err := m.MarshalBinary()
	testsupport.Must(t, err)
	return encoded
}

var (
	tooLong    = strings.Repeat("a", 256)
	oneDropped = amqp.Table{"x-mirrormq-dropped": 1}
)

// foreign has messages of an AMQP 1.0 client, and their properties and bodies in AMQP 0-9-1.
var foreign = []struct {
	name string
	m    azure.Message
	want amqp.Properties
	body string
}{
	{
		"all fields",
		azure.Message{
			Header:              &azure.MessageHeader{Durable: true, Priority: 7, TTL: time.Second},
			DeliveryAnnotations: azure.Annotations{"x-hop": "a"},
			Annotations:         azure.Annotations{"x-basic-type": "order", "x-cc": []string{"a"}, "x-a": "b", "other": "c", int64(1): "d"},
			Properties: &azure.MessageProperties{
				MessageID: azureUUID, UserID: []byte("guest"), To: new("to"), Subject: new("subject"), ReplyTo: new("/queues/a%2fb%"),
				CorrelationID: uint64(math.MaxUint64), ContentType: new("text/plain"), ContentEncoding: new("gzip"),
				AbsoluteExpiryTime: new(time.Unix(1, 0)), CreationTime: new(someTime.Add(999 * time.Millisecond)), GroupID: new("shop"),
			},
			Data:   [][]byte{[]byte("body")},
			Footer: azure.Annotations{"x-sum": "a"},
		},
		amqp.Properties{
			DeliveryMode: 2, Priority: 7, Expiration: "1000", Type: "order", MessageID: someUUID, UserID: "guest", ReplyTo: "a/b%",
			CorrelationID: "18446744073709551615", ContentType: "text/plain", ContentEncoding: "gzip", Timestamp: someTime, AppID: "shop",
			Headers: amqp.Table{"CC": []any{"a"}, "x-a": "b"},
		},
		"body",
	},
	{"simple values", azure.Message{ApplicationProperties: simpleValues}, amqp.Properties{Headers: simpleValues}, ""},
	{
		"values without a twin",
		azure.Message{ApplicationProperties: map[string]any{
			"ulong": uint64(7), "uuid": azureUUID, "symbol": azure.Symbol("s"), "array": []int64{1, 2}, "map": map[string]any{"a": []any{nil}},
		}},
		amqp.Properties{Headers: amqp.Table{"ulong": 7, "uuid": someUUID, "symbol": "s", "array": []any{1, 2}, "map": amqp.Table{"a": []any{nil}}}},
		"",
	},
	{
		"ids that become headers",
		azure.Message{Properties: &azure.MessageProperties{MessageID: []byte{1}, CorrelationID: tooLong}},
		amqp.Properties{Headers: amqp.Table{"x-message-id": []byte{1}, "x-correlation-id": tooLong}},
		"",
	},
	{"another address", azure.Message{Properties: &azure.MessageProperties{ReplyTo: new("/exchanges/a%20")}}, amqp.Properties{ReplyTo: "/exchanges/a%20"}, ""},
	{"value", azure.Message{Value: "hi", Annotations: azure.Annotations{"x-basic-type": "order"}}, amqp.Properties{Type: "amqp-1.0"}, encodedValue},
	{"two data sections", azure.Message{Data: [][]byte{{'a'}, {'b'}}}, amqp.Properties{}, "ab"},
	{"malformed original", azure.Message{Annotations: azure.Annotations{AnnotationOriginal: []byte{0x80, 0}, "x-a": "b"}}, amqp.Properties{Headers: amqp.Table{"x-a": "b"}}, ""},
	{"long property", azure.Message{Properties: &azure.MessageProperties{GroupID: &tooLong}}, amqp.Properties{Headers: oneDropped}, ""},
	{"long reply", azure.Message{Properties: &azure.MessageProperties{ReplyTo: new("/queues/" + tooLong)}}, amqp.Properties{Headers: oneDropped}, ""},
	{"long route", azure.Message{Annotations: azure.Annotations{"x-routing-key": tooLong}}, amqp.Properties{Headers: oneDropped}, ""},
	{"long key", azure.Message{ApplicationProperties: map[string]any{tooLong: "a"}}, amqp.Properties{Headers: oneDropped}, ""},
	{"number as key", azure.Message{Annotations: azure.Annotations{"x-a": map[any]any{int32(1): "a"}}}, amqp.Properties{Headers: oneDropped}, ""},
	{"too deep", azure.Message{Annotations: azure.Annotations{"x-a": nested(amqp.MaxTableDepth + 1)}}, amqp.Properties{Headers: oneDropped}, ""},
	{
		"header above a frame",
		azure.Message{Annotations: azure.Annotations{"x-a": make([]byte, 128<<10)}, ApplicationProperties: map[string]any{"b": "c"}},
		amqp.Properties{Headers: amqp.Table{"x-mirrormq-dropped": 1, "b": "c"}},
		"",
	},
}

func expectDecoded(t *testing.T, d *Decoder, encoded []byte, offset int64, p amqp.Properties, body string) {
	t.Helper()
	m := d.Decode(encoded, offset)
	if got, want := canonical(m), canonical(Message{Properties: p.Append(nil), Body: []byte(body)}); got != want || m.Exchange != nil || m.RoutingKey != nil {
		t.Errorf("got %.2000s\nwant %.2000s without a route", got, want)
	}
}

func TestAnotherLibrarysMessagesAreConverted(t *testing.T) {
	var d Decoder
	for _, c := range foreign {
		t.Run(c.name, func(t *testing.T) { expectDecoded(t, &d, marshal(t, c.m), -1, c.want, c.body) })
	}
}

func TestRareEncodingsAreConverted(t *testing.T) {
	for encoded, want := range map[string]amqp.Table{
		"\x00\x53\x74\xc1\x09\x02\xa1\x01a\x73\x00\x00\x00\xe9": {"a": "é"},
		"\x00\x53\x74\xc1\x09\x02\xa1\x01a\x74\x01\x02\x03\x04": {"a": []byte{1, 2, 3, 4}},
		"\x00\x53\x74\xc1\x07\x02\xa1\x01a\x00\x44\x41":         {"a": true},
		"\x00\x53\x74\xc1\x03\x02\x41\x41":                      oneDropped, // a boolean as key
		"\x00\x53\x70\xc0\x03\x02\x40\x43":                      oneDropped, // a uint as priority
	} {
		expectDecoded(t, new(Decoder), []byte(encoded), -1, amqp.Properties{Headers: want}, "")
	}
}

func TestBytesThatAreNoMessageBecomeTheBody(t *testing.T) {
	m := message(typical, "body")
	whole := string(AppendAMQP10(nil, &m))
	for _, body := range []string{"", "plain text", whole[:len(whole)-1], whole + "!"} {
		expectDecoded(t, new(Decoder), []byte(body), 0, amqp.Properties{Headers: amqp.Table{"x-stream-offset": 0}}, body)
	}
}

func TestTheOffsetReplacesAStoredOne(t *testing.T) {
	exact := withHeader("x-stream-offset", "old")
	inexact := message(amqp.Properties{ClusterID: "c", Headers: amqp.Table{"x-stream-offset": "old"}}, "")
	for name, encoded := range map[string][]byte{
		"annotation":           AppendAMQP10(nil, &exact),
		"original":             AppendAMQP10(nil, &inexact),
		"application property": marshal(t, azure.Message{ApplicationProperties: map[string]any{"x-stream-offset": "old"}}),
	} {
		for offset, want := range map[int64]string{-1: "S\x00\x00\x00\x03old", 7: "l\x00\x00\x00\x00\x00\x00\x00\x07"} {
			if got, _ := new(Decoder).Decode(encoded, offset).Properties.Headers(); string(got) != "\x0fx-stream-offset"+want {
				t.Errorf("%s, offset %d: the headers are %q, want only the value %q", name, offset, got, want)
			}
		}
	}
}

func TestPropertiesFillAFrameButNoMore(t *testing.T) {
	for _, clusterID := range []string{"", "inexact"} {
		p := amqp.Properties{ClusterID: clusterID, Headers: amqp.Table{"large": "", "small": "a", "x-stream-offset": 1}}
		room := 128<<10 - len(amqp.AppendHeader(nil, 1, 0, p.Append(nil)))
		for extra := range 2 {
			p.Headers["large"] = strings.Repeat("a", room+extra)
			m, want := message(p, ""), p
			if extra > 0 {
				want.Headers = amqp.Table{"small": "a", "x-stream-offset": 1, "x-mirrormq-dropped": 1}
			}
			if got, want := canonical(new(Decoder).Decode(AppendAMQP10(nil, &m), 1)), canonical(message(want, "")); got != want {
				t.Errorf("a frame and %d bytes: got %.200s, want %.200s", extra, got, want)
			}
		}
	}
}

func TestFilterValue(t *testing.T) {
	const key = "x-stream-filter-value"
	stored := func(m Message) []byte { return AppendAMQP10(nil, &m) }
	for _, c := range []struct {
		name    string
		encoded []byte
		want    string
		ok      bool
	}{
		{"header", stored(message(typical, "")), "north", true},
		{"empty", stored(withHeader(key, "")), "", false},
		{"not UTF-8", stored(withHeader(key, "\xff")), "\xff", true},
		{"annotation", marshal(t, azure.Message{Annotations: azure.Annotations{key: "a"}}), "a", true},
		{"number", stored(withHeader(key, 1)), "", false},
		{"key as value", stored(withHeader("x-a", key)), "", false},
		{"no message", []byte(key), "", false},
	} {
		if got, ok := FilterValue(c.encoded); string(got) != c.want || ok != c.ok {
			t.Errorf("%s: got %q, %t, want %q, %t", c.name, got, ok, c.want, c.ok)
		}
	}
}

// expectNoMemory checks that earlier messages don't change a Decoder's result, even if their bytes are gone.
func expectNoMemory(t *testing.T, encoded []byte) {
	var used Decoder
	twoBodies := append(bytes.Clone(encoded), dataSection+"\xa0\x01b"...)
	otherEnd := append(bytes.Clone(encoded[:max(len(encoded), 1)-1]), '?')
	for i, next := range [][]byte{encoded, encoded, otherEnd, encoded, encoded, twoBodies, encoded, encoded, encoded[:len(encoded)/2], encoded} {
		offset, own := int64(i%4-1), bytes.Clone(next)
		if got, want := canonical(used.Decode(own, offset)), canonical(new(Decoder).Decode(next, offset)); got != want {
			t.Fatalf("message %d: got %s, want %s", i, got, want)
		}
		clear(own)
	}
}

func FuzzDecode(f *testing.F) {
	for _, c := range published {
		f.Add(AppendAMQP10(nil, &c.m))
	}
	for _, c := range foreign {
		if encoded := marshal(f, c.m); len(encoded) < 1000 {
			f.Add(encoded)
		}
	}
	f.Fuzz(func(t *testing.T, encoded []byte) {
		before := bytes.Clone(encoded)
		m := new(Decoder).Decode(encoded, 7)
		var p amqp.Properties
		testsupport.Must(t, p.Parse(m.Properties))
		if p.Headers["x-stream-offset"] != int64(7) || len(m.Properties) > maxProperties || len(m.Exchange) > 255 || len(m.RoutingKey) > 255 {
			t.Fatalf("got %s, want a deliverable message with offset 7", canonical(m))
		}
		expectRoundTrip(t, new(Decoder), m)
		expectNoMemory(t, encoded)
		if value, _ := FilterValue(encoded); !bytes.Contains(encoded, value) || !bytes.Equal(encoded, before) {
			t.Fatalf("the filter value is %q and the input %x, want a part of the unchanged input", value, encoded)
		}
	})
}
