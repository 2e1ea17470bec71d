package fieldvalue

import (
	"encoding/binary"
	"math"
	"math/big"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A value's encoding begins with a tag, so that values of different kinds never encode alike.
const (
	// No value's encoding begins with UnusedTag, so a caller may give this tag a meaning of its own.
	UnusedTag = '?'
	voidTag   = 'v'
	boolTag   = 't'
	numberTag = 'n'
	stringTag = 's'
	otherTag  = 'o'
)

// AppendComparable encodes a value so that two values have the same bytes if RabbitMQ's headers exchange
// regards them as equal. RabbitMQ compares Erlang terms with ==. So the type and width of a number
// don't matter (1, 1.0 and the timestamp 1 are equal), nor does the AMQP type of a string (long
// string or byte array).
func AppendComparable(dst []byte, v any) []byte {
	switch v := v.(type) {
	case nil:
		return append(dst, voidTag)
	case bool:
		if v {
			return append(dst, boolTag, 1)
		}
		return append(dst, boolTag, 0)
	case string:
		return append(append(dst, stringTag), v...)
	case []byte:
		return append(append(dst, stringTag), v...)
	case time.Time:
		return strconv.AppendInt(append(dst, numberTag), v.Unix(), 10)
	case float32:
		return appendFloat(dst, float64(v))
	case float64:
		return appendFloat(dst, v)
	}
	if n, ok := amqp.Integer(v); ok {
		return strconv.AppendInt(append(dst, numberTag), n, 10)
	}
	return append(append(dst, otherTag), Encode(v)...)
}

// Encode encodes decimals, tables and arrays. The encoding includes the types of their fields,
// because Erlang's comparison distinguishes those types. Encode doesn't append to the caller's buffer, because
// passing that buffer to amqp.AppendTable would move it from the stack to the heap.
func Encode(v any) []byte {
	b, err := amqp.AppendTable(nil, amqp.Table{"": v})
	if err != nil { // no parsed table has such a value
		return nil
	}
	return b
}

// appendFloat encodes a whole number as decimal digits, so that it equals the same integer. Any other float becomes
// a dot and its bits, which no integer's encoding can equal.
func appendFloat(dst []byte, f float64) []byte {
	if f == math.Trunc(f) && !math.IsInf(f, 0) {
		if math.Abs(f) < 1<<63 {
			return strconv.AppendInt(append(dst, numberTag), int64(f), 10)
		}
		whole, _ := big.NewFloat(f).Int(nil)
		return append(append(dst, numberTag), whole.String()...)
	}
	return binary.BigEndian.AppendUint64(append(dst, numberTag, '.'), math.Float64bits(f))
}

// SameArgument reports whether RabbitMQ considers two values of an argument equal in a redeclaration. The rule is
// the same as for AppendComparable, except that a float never equals an integer: 1 and 1.0 differ.
func SameArgument(a, b any) bool {
	if fa, ok := float(a); ok {
		fb, ok := float(b)
		return ok && fa == fb
	}
	if _, ok := float(b); ok {
		return false
	}
	return string(AppendComparable(nil, a)) == string(AppendComparable(nil, b))
}

func float(v any) (float64, bool) {
	switch v := v.(type) {
	case float32:
		return float64(v), true
	case float64:
		return v, true
	}
	return 0, false
}
