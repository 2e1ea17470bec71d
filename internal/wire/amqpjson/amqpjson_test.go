package amqpjson_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/randomfields"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// wire returns a value as AMQP sends it, which tells all types and all bits apart.
func wire(t testing.TB, v any) string {
	t.Helper()
	b, err := amqp.AppendTable(nil, amqp.Table{"": v})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// throughDoubles rewrites JSON as jq 1.6 does: every number becomes a double, and the text takes many lines.
func throughDoubles(t testing.TB, text []byte) []byte {
	t.Helper()
	var v any
	if err := json.Unmarshal(text, &v); err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	rewritten, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		t.Fatal(err)
	}
	return rewritten
}

func TestValuesAreSpelledAsTheManualSays(t *testing.T) {
	const commands, api = amqpjson.Commands, amqpjson.API
	for _, test := range []struct {
		style        amqpjson.Style
		value        any
		plain, types string
	}{
		{commands, nil, `null`, ``},
		{commands, "a<\"\n\u2028é", `"a<\"\n\u2028é"`, ``},
		{commands, "caf\xe9", "\"caf\U0010fee9\"", ``},
		{commands, int64(5), `5`, ``},
		{commands, int32(5), `5`, `"int32"`},
		{commands, int64(1<<53 + 1), `9007199254740993`, `"int64 9007199254740993"`},
		{commands, 1.5, `1.5`, ``},
		{commands, 1.0, `1.0`, `"double"`},
		{commands, math.Copysign(0, -1), `-0.0`, `"double"`},
		{commands, math.Inf(-1), `"-Inf"`, `"double"`},
		{commands, math.Float64frombits(0x7ff8 << 48), `"NaN"`, `"double"`},
		{commands, math.NaN(), `"NaN"`, `"double 0x7ff8000000000001"`},
		{commands, float32(0.1), `0.1`, `"float"`},
		{api, float32(0.1), `0.10000000149011612`, `"float"`},
		{commands, amqp.Decimal{Scale: 2, Value: 125}, `1.25`, `"decimal"`},
		{commands, amqp.Decimal{Scale: 3, Value: -50}, `-0.050`, `"decimal -0.050"`},
		{commands, time.Unix(86400, 0), `"1970-01-02T00:00:00Z"`, `"timestamp"`},
		{api, time.Unix(86400, 0), `86400`, `"timestamp"`},
		{commands, time.Unix(1700000000000, 0), `1700000000000`, `"timestamp"`},
		{commands, []byte("hi"), `"aGk="`, `"base64"`},
		{api, []byte("hi"), `"hi"`, `"bytes"`},
		{commands, []any{"a", int8(1), "b"}, `["a",1,"b"]`, `[null,"int8"]`},
		{commands, amqp.Table{"b": []any{}, "a": amqp.Table{"n": uint8(1)}}, `{"a":{"n":1},"b":[]}`, `{"a":{"n":"uint8"}}`},
	} {
		plain, types := test.style.AppendValue(nil, test.value), test.style.AppendTypes(nil, test.value)
		if string(plain) != test.plain || string(types) != test.types {
			t.Errorf("%#v is written as %s with the types %s, want %s and %s", test.value, plain, types, test.plain, test.types)
		}
		if got, err := amqpjson.Parse(plain, types); err != nil || wire(t, got) != wire(t, test.value) {
			t.Errorf("%s with the types %s is read as %#v, %v; want %#v", plain, types, got, err, test.value)
		}
	}
}

func TestAnEditOfAValueWinsOverItsType(t *testing.T) {
	for _, test := range []struct {
		plain, types string
		want         any
	}{
		{`9007199254740992`, `"int64 9007199254740993"`, int64(1<<53 + 1)},              // only rounded
		{`129943930680940940`, `"int64 129943930680940954"`, int64(129943930680940954)}, // by jq 1.7
		{`1e+17`, `"int64 100000000000000001"`, int64(1e17 + 1)},
		{`1700000000123456790`, `"int64 1700000000123456789"`, int64(1700000000123456790)},
		{`7`, `"int64 9007199254740993"`, int64(7)},
		{`"9007199254740995"`, `"int64"`, int64(1<<53 + 3)},
		{`1.5`, `"decimal 1.50"`, amqp.Decimal{Scale: 2, Value: 150}},
		{`2.5`, `"decimal 1.50"`, amqp.Decimal{Scale: 1, Value: 25}},
		{`1.2E+3`, `"decimal"`, amqp.Decimal{Value: 1200}},
		{`2`, `"double 0x7ff8000000000001"`, 2.0},
		{`"1970-01-01T02:00:00+01:00"`, `"timestamp"`, time.Unix(3600, 0)},
		{`{"b":1}`, `{"a":"int8"}`, amqp.Table{"b": int64(1)}},
		{`"text"`, `{"a":"int8"}`, "text"},
	} {
		if got, err := amqpjson.Parse([]byte(test.plain), []byte(test.types)); err != nil || wire(t, got) != wire(t, test.want) {
			t.Errorf("%s with the types %s is read as %#v, %v; want %#v", test.plain, test.types, got, err, test.want)
		}
	}
}

func TestRandomTablesSurviveAToolThatKnowsOnlyDoubles(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 3000 {
		table := randomfields.Table(r, 3)
		for _, style := range []amqpjson.Style{amqpjson.Commands, amqpjson.API} {
			plain, types := style.AppendValue(nil, table), style.AppendTypes(nil, table)
			for _, text := range [][]byte{plain, throughDoubles(t, plain)} {
				if got, err := amqpjson.ParseTable(text, types); err != nil || wire(t, got) != wire(t, table) {
					t.Fatalf("seed %d: %s with the types %s is read as %#v, %v; want %#v", seed, text, types, got, err, table)
				}
			}
		}
	}
}

// readAll returns the messages before the first error.
func readAll(input io.Reader) (messages []amqpjson.Message, err error) {
	r := amqpjson.NewReader(input)
	for {
		m, err := r.Next()
		if errors.Is(err, io.EOF) {
			return messages, nil
		}
		if err != nil {
			return messages, err
		}
		messages = append(messages, m)
	}
}

func same(a, b amqpjson.Message) bool {
	return a.Exchange == b.Exchange && a.RoutingKey == b.RoutingKey && bytes.Equal(a.Body, b.Body) &&
		bytes.Equal(a.Properties.Append(nil), b.Properties.Append(nil))
}

func TestMessagesAreReadInEveryLayout(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	var messages []amqpjson.Message
	var lines []string
	for range 200 {
		m := amqpjson.Message{
			Exchange: randomfields.Text(r), RoutingKey: randomfields.Text(r), Properties: randomfields.Properties(r), Body: randomfields.Bytes(r),
		}
		messages, lines = append(messages, m), append(lines, string(m.AppendJSON(nil)))
	}
	array := string(throughDoubles(t, []byte("["+strings.Join(lines, ",")+"]")))
	for layout, text := range map[string]string{
		"lines": strings.Join(lines, "\n") + "\n", "joined files": strings.Join(lines, "\r\n\r\n\ufeff"), "array": array,
	} {
		got, err := readAll(iotest.OneByteReader(strings.NewReader(text)))
		if err != nil || !slices.EqualFunc(got, messages, same) {
			t.Errorf("seed %d, %s: read %d messages, %v; want all %d unchanged", seed, layout, len(got), err, len(messages))
		}
	}
}

var badRecords = []struct{ text, want string }{
	{`hello`, `line 2: want a message as a JSON object, not "hello"`},
	{`{"payload":"a"`, `line 2: the input ends inside this message`},
	{`[{"payload":"a"},`, `line 2: the input ends before the ] of its array`},
	{"{\n\"payload\":'a'}", `line 3: not JSON`},
	{"{\"payload\":\"a}\n{\"payload\":\"b\"}", `line 2: not JSON`},
	{"{\"payload\":\"caf\xe9\"}", `line 2: the message is not UTF-8`},
	{`{}`, `line 2: .payload: it is missing`},
	{`{"payload":{"a":1}}`, `line 2: .payload: want a string`},
	{`{"payload":"?","payload_encoding":"base64"}`, `.payload: want a string in base64`},
	{`{"payload":"a","payload_encoding":"hex"}`, `.payload_encoding: want`},
	{`{"payload":"a","payload_truncated":true}`, `only the beginning`},
	{`{"payload":"a","routingkey":"k"}`, `.routingkey: unknown field`},
	{`{"payload":"a","routing_key":"` + strings.Repeat("k", 256) + `"}`, `.routing_key: it has 256 bytes`},
	{`{"payload":"a","properties":{"priority":256}}`, `.properties.priority: want a whole number from 0 to 255, not 256`},
	{`{"payload":"a","properties":{"expiration":5}}`, `.properties.expiration: want a string`},
	{`{"payload":"a","property_types":{"n":"int8"}}`, `.property_types.n: only headers and timestamp have types`},
	{`{"payload":"a","properties":{"colour":"red"}}`, `.properties.colour: AMQP has no such property`},
	{`{"payload":"a","properties":{"headers":{"n":1e999}}}`, `.properties.headers.n: want a number that fits`},
	{`{"payload":"a","properties":{"headers":{"n":1}},"property_types":{"headers":{"n":"int"}}}`, `.n: unknown type "int"`},
	{
		`{"payload":"a","properties":{"headers":{"x-a":[1,"2"]}},"property_types":{"headers":{"x-a":[null,"int8"]}}}`,
		`line 2: .properties.headers["x-a"][1]: its type is int8: want a whole number from -128 to 127, not "2"`,
	},
	{`{"payload":"a","properties":{"headers":{"n":` + strings.Repeat("[", 33) + strings.Repeat("]", 33) + `}}}`, `nested deeper than 32`},
}

func TestABadRecordIsNamedByLineAndField(t *testing.T) {
	for _, test := range badRecords {
		got, err := readAll(strings.NewReader(`{"payload":"good"}` + "\n" + test.text))
		if len(got) == 0 || err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: read %d messages, and then %v; want the good one, and then %q", test.text, len(got), err, test.want)
		}
	}
}

// Any message that the reader accepts is one that AMQP can carry, and it is written and read again unchanged.
func FuzzReader(f *testing.F) {
	for _, test := range badRecords {
		f.Add([]byte(test.text))
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 20 {
		m := amqpjson.Message{Properties: randomfields.Properties(r), Body: randomfields.Bytes(r)}
		f.Add(m.AppendJSON(nil))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		messages, _ := readAll(bytes.NewReader(text))
		for _, m := range messages {
			if _, err := amqp.AppendTable(nil, m.Properties.Headers); err != nil {
				t.Fatal(err)
			}
			again, err := readAll(bytes.NewReader(m.AppendJSON(nil)))
			if err != nil || len(again) != 1 || !same(again[0], m) {
				t.Fatalf("%s is read as %#v, %v; want %#v", m.AppendJSON(nil), again, err, m)
			}
		}
	})
}

// order is a typical message: JSON with a few headers.
var order = amqpjson.Message{
	Exchange: "shop", RoutingKey: "order.created", Body: []byte(`{"id":12345,"customer":"Ann Lee","items":[{"sku":"A-1","count":2}],"total":19.9}`),
	Properties: amqp.Properties{
		ContentType: "application/json", DeliveryMode: 2, MessageID: "order-12345", Timestamp: time.Unix(1700000000, 0),
		Headers: amqp.Table{"tenant": "north", "attempt": int32(1), "sequence": int64(12345)},
	},
}

func TestWritingAMessageAllocatesNothing(t *testing.T) {
	buffer := make([]byte, 0, 1000)
	if n := testing.AllocsPerRun(100, func() { order.AppendJSON(buffer) }); n > 0 {
		t.Errorf("%v allocations, want none", n)
	}
}

func BenchmarkWrite(b *testing.B) {
	b.ReportAllocs()
	var buffer []byte
	for b.Loop() {
		buffer = order.AppendJSON(buffer[:0])
	}
}

func BenchmarkRead(b *testing.B) {
	r := amqpjson.NewReader(bytes.NewReader(bytes.Repeat(order.AppendJSON(nil), b.N)))
	b.ReportAllocs()
	b.ResetTimer()
	for range b.N {
		if _, err := r.Next(); err != nil {
			b.Fatal(err)
		}
	}
}
