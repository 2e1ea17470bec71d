package amqp

import (
	"encoding/binary"
	"math"
	"strconv"
)

// RawTable is an encoded field table without its length, as RawProperties.Headers returns it.
// Lookups are O(bytes) and don't allocate.
type RawTable []byte

// RawField is an encoded table value. RawField.Bytes shares memory with the table. For the types S, x,
// A and F, that slice excludes the length prefix.
type RawField struct {
	Type  byte
	Bytes []byte
}

// Lookup returns the first entry with the key. ok is false if there is no such entry,
// or if an earlier entry is malformed.
func (t RawTable) Lookup(key string) (f RawField, ok bool) {
	for b := []byte(t); len(b) > 0; {
		name, kind, value, rest, valid := cutEntry(b)
		if !valid {
			return RawField{}, false
		}
		if string(name) == key {
			return RawField{kind, value}, true
		}
		b = rest
	}
	return RawField{}, false
}

// Cut returns the first entry and the rest of the table, for iteration. ok is false if
// the table is empty or the entry is malformed.
func (t RawTable) Cut() (key []byte, f RawField, rest RawTable, ok bool) {
	key, kind, value, after, ok := cutEntry(t)
	return key, RawField{kind, value}, after, ok
}

// CutField returns the first value of an array's content, and the rest. ok is false if b is empty or
// the value is malformed.
func CutField(b []byte) (f RawField, rest []byte, ok bool) {
	kind, value, rest, ok := cutField(b)
	return RawField{kind, value}, rest, ok
}

// Parse decodes the whole table. It returns the same errors as ParseTable.
func (t RawTable) Parse() (Table, error) { return parseTable(t, 0) }

// Text returns the content of a long string (type S) or a byte array (type x).
func (f RawField) Text() (b []byte, ok bool) {
	return f.Bytes, f.Type == 'S' || f.Type == 'x'
}

// AsText returns a text, a number, a time or a boolean as text, for a protocol whose headers have no types.
func (f RawField) AsText() (text []byte, ok bool) {
	switch f.Type {
	case 'S':
		return f.Bytes, true
	case 't':
		return strconv.AppendBool(nil, f.Bytes[0] != 0), true
	case 'T':
		seconds, _ := f.Timestamp()
		return strconv.AppendUint(nil, seconds, 10), true
	case 'f', 'd', 'D':
		x, _ := f.Float()
		return strconv.AppendFloat(nil, x, 'g', -1, 64), true
	}
	n, ok := f.Integer()
	return strconv.AppendInt(nil, n, 10), ok
}

// Integer returns the value of an integer field of any width.
func (f RawField) Integer() (n int64, ok bool) {
	big := binary.BigEndian
	switch f.Type {
	case 'b':
		return int64(int8(f.Bytes[0])), true
	case 'B':
		return int64(f.Bytes[0]), true
	case 's':
		return int64(int16(big.Uint16(f.Bytes))), true
	case 'u':
		return int64(big.Uint16(f.Bytes)), true
	case 'I':
		return int64(int32(big.Uint32(f.Bytes))), true
	case 'i':
		return int64(big.Uint32(f.Bytes)), true
	case 'l', 'L':
		return int64(big.Uint64(f.Bytes)), true
	}
	return 0, false
}

// Float returns the value of a floating-point or decimal field.
func (f RawField) Float() (x float64, ok bool) {
	big := binary.BigEndian
	switch f.Type {
	case 'f':
		return float64(math.Float32frombits(big.Uint32(f.Bytes))), true
	case 'd':
		return math.Float64frombits(big.Uint64(f.Bytes)), true
	case 'D':
		return float64(int32(big.Uint32(f.Bytes[1:]))) / math.Pow10(int(f.Bytes[0])), true
	}
	return 0, false
}

// Timestamp returns the value of a timestamp field, in seconds since 1970.
func (f RawField) Timestamp() (seconds uint64, ok bool) {
	if f.Type != 'T' {
		return 0, false
	}
	return binary.BigEndian.Uint64(f.Bytes), true
}

// validTable reports whether b holds valid table entries, including nested ones. It doesn't
// allocate.
func validTable(b []byte, depth int) bool {
	if depth > MaxTableDepth {
		return false
	}
	for len(b) > 0 {
		_, kind, value, rest, ok := cutEntry(b)
		if !ok || !validField(kind, value, depth) {
			return false
		}
		b = rest
	}
	return true
}

func validField(kind byte, value []byte, depth int) bool {
	switch kind {
	case 'F':
		return validTable(value, depth+1)
	case 'A':
		if depth+1 > MaxTableDepth {
			return false
		}
		for len(value) > 0 {
			k, v, rest, ok := cutField(value)
			if !ok || !validField(k, v, depth+1) {
				return false
			}
			value = rest
		}
	}
	return true
}

// cutEntry splits the first table entry off b.
func cutEntry(b []byte) (key []byte, kind byte, value, rest []byte, ok bool) {
	if key, b, ok = cutShort(b); !ok {
		return nil, 0, nil, nil, false
	}
	kind, value, rest, ok = cutField(b)
	return key, kind, value, rest, ok
}

// cutField splits the first type and value off b. It is the only function that knows the size of
// each type. It doesn't look inside tables and arrays.
func cutField(b []byte) (kind byte, value, rest []byte, ok bool) {
	if len(b) == 0 {
		return 0, nil, nil, false
	}
	kind, b = b[0], b[1:]
	var n int
	switch kind {
	case 'V':
	case 't', 'b', 'B':
		n = 1
	case 's', 'u':
		n = 2
	case 'I', 'i', 'f':
		n = 4
	case 'D':
		n = 5
	case 'l', 'L', 'd', 'T':
		n = 8
	case 'S', 'x', 'A', 'F':
		value, rest, ok = cutLong(b)
		return kind, value, rest, ok
	default:
		return 0, nil, nil, false
	}
	if len(b) < n {
		return 0, nil, nil, false
	}
	return kind, b[:n:n], b[n:], true
}

// cutShort splits a short string off b: an 8-bit length, followed by the bytes.
func cutShort(b []byte) (s, rest []byte, ok bool) {
	if len(b) == 0 || len(b)-1 < int(b[0]) {
		return nil, nil, false
	}
	n := 1 + int(b[0])
	return b[1:n:n], b[n:], true
}

// cutLong splits a long string off b: a 32-bit length, followed by the bytes.
func cutLong(b []byte) (s, rest []byte, ok bool) {
	if len(b) < 4 {
		return nil, nil, false
	}
	n := uint64(binary.BigEndian.Uint32(b))
	if uint64(len(b)-4) < n {
		return nil, nil, false
	}
	return b[4 : 4+n : 4+n], b[4+n:], true
}
