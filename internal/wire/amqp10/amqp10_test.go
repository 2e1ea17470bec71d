package amqp10

import (
	"bytes"
	"encoding/hex"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"

	azure "github.com/Azure/go-amqp"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func unhex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.ReplaceAll(text, " ", ""))
	testsupport.Must(t, err)
	return b
}

var kindNames = strings.Fields("null bool ubyte ushort uint ulong byte short int long float double decimal char timestamp uuid binary string symbol list map array described")

// show returns a value's type and content.
func show(v Value) string {
	name := kindNames[v.Kind]
	switch v.Kind {
	case Null:
		return name
	case Bool, Ubyte, Ushort, Uint, Ulong, Char:
		return fmt.Sprintf("%s:%d", name, v.Uint())
	case Byte, Short, Int, Long, Timestamp:
		return fmt.Sprintf("%s:%d", name, v.Int())
	case String, Symbol:
		return fmt.Sprintf("%s:%s", name, v.Bytes)
	case List, Map, Array, Described:
		var elements []string
		for r := v.Elements(); r.More(); {
			elements = append(elements, show(r.Next()))
		}
		return name + "[" + strings.Join(elements, " ") + "]"
	}
	return fmt.Sprintf("%s:%x", name, v.Bytes)
}

func list(elements int, content []byte) []byte {
	b, start := BeginCompound(nil)
	return EndList(append(b, content...), start, elements)
}

func mapOf(keys int, content []byte) []byte {
	b, start := BeginCompound(nil)
	return EndMap(append(b, content...), start, keys)
}

// encodings has each code of the specification. appended is nil if no function writes that encoding.
var encodings = []struct {
	encoded, want string
	appended      []byte
}{
	{"40", "null", AppendNull(nil)},
	{"41", "bool:1", AppendBool(nil, true)},
	{"42", "bool:0", AppendBool(nil, false)},
	{"56 01", "bool:1", nil},
	{"50 ff", "ubyte:255", AppendUbyte(nil, 255)},
	{"60 fffe", "ushort:65534", AppendUshort(nil, 65534)},
	{"43", "uint:0", AppendUint(nil, 0)},
	{"52 ff", "uint:255", AppendUint(nil, 255)},
	{"70 00000100", "uint:256", AppendUint(nil, 256)},
	{"44", "ulong:0", AppendUlong(nil, 0)},
	{"53 ff", "ulong:255", AppendUlong(nil, 255)},
	{"80 0000000000000100", "ulong:256", AppendUlong(nil, 256)},
	{"51 80", "byte:-128", AppendByte(nil, -128)},
	{"61 fffe", "short:-2", AppendShort(nil, -2)},
	{"54 80", "int:-128", AppendInt(nil, -128)},
	{"71 00000080", "int:128", AppendInt(nil, 128)},
	{"55 7f", "long:127", AppendLong(nil, 127)},
	{"81 ffffffffffffff7f", "long:-129", AppendLong(nil, -129)},
	{"72 3fc00000", "float:3fc00000", AppendFloat(nil, math.Float32bits(1.5))},
	{"82 3ff8000000000000", "double:3ff8000000000000", AppendDouble(nil, math.Float64bits(1.5))},
	{"74 01020304", "decimal:01020304", nil},
	{"84 0102030405060708", "decimal:0102030405060708", nil},
	{"94 " + strings.Repeat("07", 16), "decimal:" + strings.Repeat("07", 16), nil},
	{"73 000000e9", "char:233", nil},
	{"83 fffffffffffffc18", "timestamp:-1000", AppendTimestamp(nil, -1000)},
	{"98 01" + strings.Repeat("00", 15), "uuid:01" + strings.Repeat("00", 15), AppendUUID(nil, [16]byte{1})},
	{"a0 ff" + strings.Repeat("00", 255), "binary:" + strings.Repeat("00", 255), AppendBinary(nil, make([]byte, 255))},
	{"b0 00000100" + strings.Repeat("00", 256), "binary:" + strings.Repeat("00", 256), AppendBinary(nil, make([]byte, 256))},
	{"a1 01 61", "string:a", AppendString(nil, "a")},
	{"b1 00000001 61", "string:a", nil},
	{"a3 00", "symbol:", AppendSymbol(nil, "")},
	{"b3 00000001 61", "symbol:a", nil},
	{"45", "list[]", list(0, nil)},
	{"c0 ff fe" + strings.Repeat("40", 254), "list[null" + strings.Repeat(" null", 253) + "]", list(254, bytes.Repeat([]byte{0x40}, 254))},
	{"d0 00000103 000000ff" + strings.Repeat("40", 255), "list[null" + strings.Repeat(" null", 254) + "]", list(255, bytes.Repeat([]byte{0x40}, 255))},
	{"c1 01 00", "map[]", mapOf(0, nil)},
	{"c1 03 02 41 45", "map[bool:1 list[]]", mapOf(1, []byte{0x41, 0x45})},
	{"d1 00000006 00000002 41 42", "map[bool:1 bool:0]", nil},
	{"e0 04 02 54 01 ff", "array[int:1 int:-1]", nil},
	{"f0 00000009 00000002 a3 01 61 01 62", "array[symbol:a symbol:b]", nil},
	{"e0 09 02 00 53 01 c0 01 00 01 00", "array[list[] list[]]", nil},
	{"00 53 07 40", "described[ulong:7 null]", AppendNull(AppendDescriptor(nil, 7))},
	{"00 00 41 42 00 43 44", "described[described[bool:1 bool:0] described[uint:0 ulong:0]]", nil},
}

func TestEachEncodingIsReadAndWritten(t *testing.T) {
	for _, c := range encodings {
		encoded := unhex(t, c.encoded)
		if c.appended != nil && !bytes.Equal(c.appended, encoded) {
			t.Errorf("%s is encoded as %x, want %x", c.want, c.appended, encoded)
		}
		if v, rest, ok := Cut(append(encoded, "rest"...)); !ok || show(v) != c.want || string(rest) != "rest" {
			t.Errorf("%x is read as %s, %q, %t, want %s", encoded, show(v), rest, ok, c.want)
		}
		for n := range encoded {
			if v, _, ok := Cut(encoded[:n]); ok {
				t.Errorf("%d bytes of %x are read as %s, want a refusal", n, encoded, show(v))
			}
		}
	}
}

func TestMalformedValuesAreRefused(t *testing.T) {
	for name, encoded := range map[string]string{
		"unknown code":                 "57 00",
		"unknown code in a list":       "c0 02 01 ff",
		"size beyond the input":        "b0 ffffffff 00",
		"list without a count":         "c0 00",
		"list with too few elements":   "c0 03 02 50 01",
		"list with too many elements":  "c0 03 01 40 40",
		"map with a key only":          "c1 02 01 40",
		"array without a code":         "e0 01 00",
		"array with only a descriptor": "e0 03 00 00 44",
		"array of four billion nulls":  "f0 00000005 ffffffff 40",
		"malformed descriptor":         "00 c0 02 01 ff 40",
		"endless descriptors":          strings.Repeat("00", 1<<20),
		"deeply nested descriptors":    strings.Repeat("00", 1<<16) + strings.Repeat("40", 1<<16+1),
	} {
		if _, _, ok := Cut(unhex(t, encoded)); ok {
			t.Errorf("%s: the value was accepted, want a refusal", name)
		}
	}
}

func TestNestingIsBounded(t *testing.T) {
	encoded := AppendNull(nil)
	for depth := 1; depth < 100; depth++ {
		encoded = list(1, encoded)
		if _, _, ok := Cut(encoded); ok != (depth <= 64) {
			t.Errorf("%d nested lists: accepted = %t, want only up to 64", depth, ok)
		}
	}
}

const (
	header     = "005370 c0020141 "
	properties = "005373 c0020143 "
	data       = "005375 a00161 "
	value      = "005377 a10162 "
	sequence   = "005376 45 "
	footer     = "005378 c10100 "
)

func TestAMessageIsSplitIntoSections(t *testing.T) {
	for _, c := range []struct {
		name, leading, body string
		isData              bool
		data                string
	}{
		{"data", header + properties, data, true, "a"},
		{"sections out of order", properties + header, data, true, "a"},
		{"symbolic descriptor", "00 a310" + hex.EncodeToString([]byte("amqp:header:list")) + "c0020141" + properties, data, true, "a"},
		{"long descriptor", "00 800000000000000070 c0020141" + properties, data, true, "a"},
		{"data and footer", header + properties, data + footer, true, "a"},
		{"no body", header + properties, "", true, ""},
		{"two data sections", header + properties, data + data, true, "a"},
		{"too many data sections", header + properties, strings.Repeat(data, maxDataSections+1), false, ""},
		{"data and a value", header + properties, data + value, false, ""},
		{"value and footer", header + properties, value + footer, false, ""},
		{"sequences", header + properties, sequence + sequence, false, ""},
	} {
		var m Message
		if !m.Parse(unhex(t, c.leading+c.body)) {
			t.Errorf("%s: the message was refused", c.name)
		}
		if got, want := show(m.Header)+show(m.Properties)+show(m.MessageAnnotations), "list[bool:1]list[uint:0]null"; got != want {
			t.Errorf("%s: the sections are %s, want %s", c.name, got, want)
		}
		if !bytes.Equal(m.Body, unhex(t, c.body)) || m.IsData != c.isData || string(m.Data) != c.data {
			t.Errorf("%s: the body is %x, %t, %q, want %s, %t, %q", c.name, m.Body, m.IsData, m.Data, c.body, c.isData, c.data)
		}
	}
}

func TestMalformedMessagesAreRefused(t *testing.T) {
	for name, encoded := range map[string]string{
		"not described":          "40 5375 a00161",
		"unknown descriptor":     "005379 40",
		"unknown symbol":         "00 a30161 40",
		"section of a bad type":  "005375 a10161",
		"malformed inside":       "005374 c1030240ff",
		"two headers":            header + header,
		"header after the body":  data + header,
		"data after the footer":  footer + data,
		"bytes after the body":   data + "00",
		"descriptor and no more": "005375",
	} {
		if new(Message).Parse(unhex(t, encoded)) {
			t.Errorf("%s: the message was accepted, want a refusal", name)
		}
	}
}

func TestAnotherLibrarysMessageIsRead(t *testing.T) {
	encoded, err := (&azure.Message{
		Header:                &azure.MessageHeader{Durable: true, Priority: 7, TTL: time.Second},
		DeliveryAnnotations:   azure.Annotations{"a": []int32{1, 1 << 20}},
		Annotations:           azure.Annotations{"b": []any{[]string{"c"}, map[string]any{"d": []bool{true, false}}}},
		Properties:            &azure.MessageProperties{MessageID: uint64(9)},
		ApplicationProperties: map[string]any{"e": time.UnixMilli(5)},
		Data:                  [][]byte{[]byte("body")},
	}).MarshalBinary()
	testsupport.Must(t, err)
	var m Message
	if !m.Parse(encoded) {
		t.Fatalf("%x was refused", encoded)
	}
	got := fmt.Sprintln(show(m.Header), show(m.DeliveryAnnotations), show(m.MessageAnnotations), show(m.Properties), show(m.ApplicationProperties), string(m.Data))
	want := "list[bool:1 ubyte:7 uint:1000] map[symbol:a array[int:1 int:1048576]] " +
		"map[symbol:b list[array[string:c] map[string:d array[bool:1 bool:0]]]] list[ulong:9] map[string:e timestamp:5] body\n"
	if got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// countValues returns the number of values in v, and fails if a reader meets a malformed one.
func countValues(t *testing.T, v Value) int {
	n, r := 1, v.Elements()
	for r.More() {
		n += countValues(t, r.Next())
	}
	if r.malformed {
		t.Fatalf("the accepted %s %x is malformed", kindNames[v.Kind], v.Bytes)
	}
	return n
}

func FuzzCut(f *testing.F) {
	for _, c := range encodings {
		f.Add(unhex(f, c.encoded))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		v, rest, ok := Cut(b)
		if n := countValues(t, v); ok && (n > len(b)-len(rest) || !bytes.HasSuffix(b, rest)) {
			t.Fatalf("%d values and the rest %x, want at most one value for each byte, and a suffix", n, rest)
		}
	})
}

func FuzzParseMessage(f *testing.F) {
	f.Add(unhex(f, header+properties+data+footer))
	f.Add(unhex(f, properties+value+sequence))
	f.Fuzz(func(t *testing.T, b []byte) {
		var m, body Message
		if !m.Parse(b) {
			return
		}
		for _, v := range []Value{m.Header, m.DeliveryAnnotations, m.MessageAnnotations, m.Properties, m.ApplicationProperties} {
			countValues(t, v)
		}
		if !bytes.HasSuffix(b, m.Body) || !body.Parse(m.Body) || body.IsData != m.IsData || !bytes.Equal(body.Data, m.Data) {
			t.Fatalf("the body alone is read as %+v, want as in %+v", body, m)
		}
	})
}

func TestTheEndOfASectionThatIsCutOff(t *testing.T) {
	for beginning, want := range map[string][2]int{
		"005375 b0 00010000 aabb":          {0, 8 + 1<<16},
		"005370 45 005374 d1 00000100 00":  {4, 12 + 1<<8},
		"005370 45 005375 b0 ffffffff":     {4, 12 + math.MaxInt32/2},
		"005375 a0 01 aa":                  {6, 6},
		"005375 a0 ff aa":                  {0, 0},
		"005375 b0 0001":                   {0, 0},
		"005377 005301 b0 00010000 aabbcc": {0, 0},
		"":                                 {0, 0},
	} {
		if from, to := UnfinishedSection(unhex(t, beginning)); [2]int{from, to} != want {
			t.Errorf("%q gives %d and %d, want %v", beginning, from, to, want)
		}
	}
}
