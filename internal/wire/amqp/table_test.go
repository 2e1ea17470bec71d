package amqp

import (
	"bytes"
	"errors"
	"math"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestATableIsEncodedWithSortedKeysInRabbitMQsDialect(t *testing.T) {
	table := Table{
		"t": true, "b": int8(-1), "B": uint8(255), "s": int16(-2), "u": uint16(3), "I": int32(-4), "i": uint32(5),
		"l": int64(-6), "f": float32(1.5), "d": float64(-2.5), "D": Decimal{2, -12345}, "S": "text", "x": []byte{0, 1},
		"T": time.Unix(1_700_000_000, 0).UTC(), "V": nil, "A": []any{"a", int32(1)}, "F": Table{"z": nil, "y": false},
	}
	want := "" +
		"\x01AA\x00\x00\x00\x0bS\x00\x00\x00\x01aI\x00\x00\x00\x01" +
		"\x01BB\xff" +
		"\x01DD\x02\xff\xff\xcf\xc7" +
		"\x01FF\x00\x00\x00\x07\x01yt\x00\x01zV" +
		"\x01II\xff\xff\xff\xfc" +
		"\x01SS\x00\x00\x00\x04text" +
		"\x01TT\x00\x00\x00\x00\x65\x53\xf1\x00" +
		"\x01VV" +
		"\x01bb\xff" +
		"\x01dd\xc0\x04\x00\x00\x00\x00\x00\x00" +
		"\x01ff\x3f\xc0\x00\x00" +
		"\x01ii\x00\x00\x00\x05" +
		"\x01ll\xff\xff\xff\xff\xff\xff\xff\xfa" +
		"\x01ss\xff\xfe" +
		"\x01tt\x01" +
		"\x01uu\x00\x03" +
		"\x01xx\x00\x00\x00\x02\x00\x01"
	got, err := AppendTable([]byte("head"), table)
	testsupport.Must(t, err)
	if string(got[8:]) != want || string(got[:4]) != "head" || int(got[7]) != len(want)&255 {
		t.Fatalf("got\n%q, want\n%q", got, want)
	}
	back, rest, err := ParseTable(append(got[4:], "tail"...))
	if err != nil || string(rest) != "tail" || !reflect.DeepEqual(back, table) {
		t.Fatalf("ParseTable returned %v, %q, %v; want the original table and the tail", back, rest, err)
	}
}

func TestRandomTablesRoundTrip(t *testing.T) {
	seed := rand.Uint64()
	r := rand.New(rand.NewPCG(seed, 0))
	for range 2000 {
		table := randomTable(r, 4)
		encoded, err := AppendTable(nil, table)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		back, rest, err := ParseTable(encoded)
		if err != nil || len(rest) > 0 || !reflect.DeepEqual(back, table) {
			t.Fatalf("seed %d: a round trip changed the table %v to %v (error: %v)", seed, table, back, err)
		}
		if !validTable(encoded[4:], 0) {
			t.Fatalf("seed %d: validTable rejects %v", seed, table)
		}
		for key, value := range table {
			field, ok := RawTable(encoded[4:]).Lookup(key)
			got, err := parseField(field.Type, field.Bytes, 0)
			if !ok || err != nil || !reflect.DeepEqual(got, value) {
				t.Fatalf("seed %d: key %q has the value %v, but Lookup found %v (error: %v)", seed, key, value, got, err)
			}
		}
	}
}

func TestMalformedTablesAreRefused(t *testing.T) {
	for name, encoded := range map[string]string{
		"empty input":               "",
		"a length cut short":        "\x00\x00",
		"a length beyond the input": "\x00\x00\x00\x05\x01aV",
		"table length of 4 GiB":     "\xff\xff\xff\xff\x01aV",
		"a key without value":       "\x00\x00\x00\x02\x01a",
		"a key cut short":           "\x00\x00\x00\x02\x05a",
		"an unknown type":           "\x00\x00\x00\x03\x01aZ",
		"an integer cut short":      "\x00\x00\x00\x06\x01aI\x00\x00\x00",
		"a string cut short":        "\x00\x00\x00\x08\x01aS\x00\x00\x00\x02x",
		"string length of 4 GiB":    "\x00\x00\x00\x08\x01aS\xff\xff\xff\xffx",
		"an array cut short":        "\x00\x00\x00\x09\x01aA\x00\x00\x00\x02I\x00",
		"unknown type in an array":  "\x00\x00\x00\x08\x01aA\x00\x00\x00\x01Z",
		"a nested table cut short":  "\x00\x00\x00\x09\x01aF\x00\x00\x00\x02\x05b",
	} {
		if got, _, err := ParseTable([]byte(encoded)); !errors.Is(err, errTable) {
			t.Errorf("%s: got %v, %v; want ErrTable", name, got, err)
		}
		if len(encoded) > 4 && encoded[3] == byte(len(encoded)-4) && validTable([]byte(encoded[4:]), 0) {
			t.Errorf("%s: validTable accepts a malformed table", name)
		}
	}
}

func TestTableDepthIsLimitedInParseAndAppend(t *testing.T) {
	for _, nest := range []func(any) any{
		func(v any) any { return Table{"k": v} },
		func(v any) any { return []any{v} },
	} {
		var value any
		var last []byte
		for depth := 1; depth <= 40; depth++ {
			value = nest(value)
			// The outermost table is level 0.
			encoded, err := AppendTable(nil, Table{"k": value})
			if depth <= MaxTableDepth {
				if err != nil {
					t.Fatalf("depth %d: %v", depth, err)
				}
				if _, _, err := ParseTable(encoded); err != nil || !validTable(encoded[4:], 0) {
					t.Fatalf("depth %d: got error %v, want a valid table", depth, err)
				}
				last = encoded
				continue
			}
			if !errors.Is(err, errField) {
				t.Fatalf("depth %d: got %v, want ErrField", depth, err)
			}
		}
		// Wrap the deepest valid table in one more level, under the key "k".
		one := append([]byte{0, 0, 0, byte(len(last) + 3)}, append([]byte("\x01kF"), last...)...)
		if _, _, err := ParseTable(one); !errors.Is(err, errTable) || validTable(one[4:], 0) {
			t.Fatalf("one level too deep: got %v, want ErrTable and validTable = false", err)
		}
	}
}

func TestUnsupportedValueErrorNamesTheKey(t *testing.T) {
	dst := []byte("kept")
	for name, table := range map[string]Table{
		"type":  {"a": []any{1, struct{}{}}},
		"key":   {strings.Repeat("k", 256): nil},
		"uint":  {"a": uint64(1)},
		"inner": {"outer": Table{"inner": complex(1, 1)}},
	} {
		got, err := AppendTable(dst, table)
		if !errors.Is(err, errField) || string(got) != "kept" {
			t.Errorf("%s: got %q, %v; want dst unchanged and ErrField", name, got, err)
		}
		if name == "inner" && !strings.Contains(err.Error(), `"inner" at "outer"`) {
			t.Errorf("the error doesn't name the nested key: %v", err)
		}
	}
}

func TestTablesAreAsLenientAsInRabbitMQ(t *testing.T) {
	// The field type 'L' is read as 'l'. A boolean is true if its octet is not zero. The first of two
	// equal keys wins. Go's int is written as 'l'. RabbitMQ 3.10.8 accepts all of these (tested).
	encoded := []byte("\x00\x00\x00\x19\x01LL\x00\x00\x00\x00\x00\x00\x00\x07\x01tt\x02\x01aB\x01\x01aB\x02")
	encoded[3] = byte(len(encoded) - 4)
	got, _, err := ParseTable(encoded)
	if want := (Table{"L": int64(7), "t": true, "a": uint8(1)}); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("got %v, %v; want %v", got, err, want)
	}
	if f, ok := RawTable(encoded[4:]).Lookup("a"); !ok || f.Bytes[0] != 1 {
		t.Fatalf("Lookup found %v, want the first of the two entries", f)
	}
	a, _ := AppendTable(nil, Table{"n": 5})
	b, _ := AppendTable(nil, Table{"n": int64(5)})
	if !bytes.Equal(a, b) {
		t.Fatalf("int and int64 are encoded differently: %q and %q", a, b)
	}
}

func TestIntegerReadsAllWidths(t *testing.T) {
	for _, value := range []any{int8(-7), int16(-7), int32(-7), int64(-7), uint8(7), uint16(7), uint32(7)} {
		encoded, err := AppendTable(nil, Table{"n": value})
		testsupport.Must(t, err)
		f, ok := RawTable(encoded[4:]).Lookup("n")
		n, isInteger := f.Integer()
		if !ok || !isInteger || math.Abs(float64(n)) != 7 || (n < 0) != (reflect.ValueOf(value).CanInt()) {
			t.Errorf("%T %v: Integer returned %d, want the same value", value, value, n)
		}
		if _, isText := f.Text(); isText {
			t.Errorf("Text accepts a field of type %T", value)
		}
	}
	if _, ok := (RawField{'S', []byte("7")}).Integer(); ok {
		t.Error("Integer accepts a string field")
	}
}

func TestLookupOfAMissingKey(t *testing.T) {
	encoded, err := AppendTable(nil, Table{"CC": []any{"a", "b", int32(1), "c"}, "x": "y"})
	testsupport.Must(t, err)
	if _, ok := RawTable(encoded[4:]).Lookup("nothing"); ok {
		t.Error("Lookup found a key that is not in the table")
	}
}
