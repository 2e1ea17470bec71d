// Package randomfields makes random AMQP tables and properties. It favours the values that JSON tends to lose.
package randomfields

import (
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

func oneOf[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

// Text returns a short string, which may not be UTF-8.
func Text(r *rand.Rand) string {
	var b strings.Builder
	for range r.IntN(5) {
		b.WriteString(oneOf(r, "a", "order", "7", " ", "é", "😀", `"`, `\`, "}", "\n", "\r", "\x00", "\x7f", "\u2028", "\ufeff", "\ufffd",
			"\xff", "\xc3", "\xed\xa0\x80", "\U0010fee9", "NaN", "int32", "property_types", "2030-01-31T08:00:00Z"))
	}
	return b.String()
}

// Bytes returns up to 20 bytes.
func Bytes(r *rand.Rand) []byte {
	if r.IntN(2) == 0 {
		return []byte(Text(r))
	}
	b := make([]byte, r.IntN(21))
	for i := range b {
		b[i] = byte(r.Uint32())
	}
	return b
}

// integer returns a number of any length and sign.
func integer(r *rand.Rand) int64 {
	if r.IntN(4) == 0 {
		return oneOf[int64](r, 0, 1, -1, 100, 1<<53-1, 1<<53, 1<<53+1, -1<<53-1, 1e17, math.MaxInt64, math.MinInt64, math.MaxInt32, math.MinInt32)
	}
	return int64(r.Uint64()) >> r.IntN(64)
}

func double(r *rand.Rand) float64 {
	return oneOf(r, 0, 1, math.Copysign(0, -1), 0.1, 1e21, 1e-7, math.MaxFloat64, math.SmallestNonzeroFloat64, math.Inf(1), math.Inf(-1),
		math.NaN(), math.Float64frombits(0x7ff8<<48), float64(integer(r)), r.NormFloat64(), math.Float64frombits(r.Uint64()))
}

// Table returns a table whose values are nested at most depth levels deep.
func Table(r *rand.Rand, depth int) amqp.Table {
	table := amqp.Table{}
	for range r.IntN(7) {
		table[Text(r)] = value(r, depth)
	}
	return table
}

func value(r *rand.Rand, depth int) any {
	switch kind := r.IntN(8); {
	case depth > 0 && kind == 0:
		return Table(r, depth-1)
	case depth > 0 && kind == 1:
		array := make([]any, r.IntN(4))
		for i := range array {
			array[i] = value(r, depth-1)
		}
		return array
	}
	n := integer(r)
	return oneOf[any](r, nil, n&1 == 0, int8(n), uint8(n), int16(n), uint16(n), int32(n), uint32(n), n,
		float32(double(r)), math.Float32frombits(r.Uint32()), double(r), Text(r), Bytes(r), time.Unix(n, 0),
		amqp.Decimal{Scale: uint8(oneOf(r, 0, 2, 9, 255)), Value: int32(n)})
}

// Properties returns properties that a broker accepts from any user. An expiration is long enough for any test.
func Properties(r *rand.Rand) amqp.Properties {
	return amqp.Properties{
		ContentType: Text(r), ContentEncoding: Text(r), CorrelationID: Text(r), ReplyTo: Text(r), MessageID: Text(r), Type: Text(r), AppID: Text(r),
		DeliveryMode: uint8(r.IntN(3)), Priority: uint8(oneOf(r, 0, r.IntN(256))),
		Expiration: oneOf(r, "", "086400000", strconv.Itoa(86_400_000+r.IntN(1000))),
		Timestamp:  oneOf(r, time.Time{}, time.Unix(integer(r), 0)),
		Headers:    Table(r, 2),
	}
}
