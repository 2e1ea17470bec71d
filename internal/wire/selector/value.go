package selector

import (
	"bytes"
	"cmp"
	"math"
	"math/bits"

	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

type kind uint8

const (
	unknown kind = iota // SQL's NULL
	boolean
	text // strings, symbols, binaries and UUIDs
	integer
	float
)

// value is an operand or a result. An integer has a sign and a magnitude, so that it holds every long
// and every ulong exactly.
type value struct {
	kind      kind
	negative  bool    // Invariant: false if magnitude is 0
	magnitude uint64  // 1 for true
	number    float64 // set for integers too. Invariant: finite
	text      []byte
}

func booleanOf(b bool) value {
	if b {
		return value{kind: boolean, magnitude: 1}
	}
	return value{kind: boolean}
}

func textOf(b []byte) value { return value{kind: text, text: b} }

func integerOf(negative bool, magnitude uint64) value {
	if negative && magnitude != 0 {
		return value{kind: integer, negative: true, magnitude: magnitude, number: -float64(magnitude)}
	}
	return value{kind: integer, magnitude: magnitude, number: float64(magnitude)}
}

func floatOf(f float64) value {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		return value{}
	}
	return value{kind: float, number: f}
}

// valueOf returns unknown for null, decimals and compound values. The result aliases v.
func valueOf(v amqp10.Value) value {
	switch v.Kind {
	case amqp10.Bool:
		return booleanOf(v.Uint() != 0)
	case amqp10.Ubyte, amqp10.Ushort, amqp10.Uint, amqp10.Ulong, amqp10.Char:
		return integerOf(false, v.Uint())
	case amqp10.Byte, amqp10.Short, amqp10.Int, amqp10.Long, amqp10.Timestamp:
		if n := v.Int(); n < 0 {
			return integerOf(true, -uint64(n))
		}
		return integerOf(false, v.Uint())
	case amqp10.Float:
		return floatOf(float64(math.Float32frombits(uint32(v.Uint()))))
	case amqp10.Double:
		return floatOf(math.Float64frombits(v.Uint()))
	case amqp10.String, amqp10.Symbol, amqp10.Binary, amqp10.UUID:
		return textOf(v.Bytes)
	}
	return value{}
}

func (v value) is(b bool) bool { return v.kind == boolean && (v.magnitude == 1) == b }

func (v value) isNumber() bool { return v.kind == integer || v.kind == float }

// compare applies a comparison. Values of unlike types differ, and have no order. Booleans have none either.
func compare(operator string, a, b value) value {
	var order int
	switch {
	case a.kind == unknown || b.kind == unknown:
		return value{}
	case a.kind == integer && b.kind == integer && a.negative == b.negative:
		order = cmp.Compare(a.magnitude, b.magnitude)
		if a.negative {
			order = -order
		}
	case a.isNumber() && b.isNumber():
		order = cmp.Compare(a.number, b.number)
	case a.kind == text && b.kind == text:
		order = bytes.Compare(a.text, b.text)
	case a.kind == b.kind && a.magnitude == b.magnitude:
		return booleanOf(operator == "=")
	default:
		return booleanOf(operator == "<>" || operator == "!=")
	}
	switch operator {
	case "=":
		return booleanOf(order == 0)
	case "<":
		return booleanOf(order < 0)
	case "<=":
		return booleanOf(order <= 0)
	case ">":
		return booleanOf(order > 0)
	case ">=":
		return booleanOf(order >= 0)
	}
	return booleanOf(order != 0)
}

// calculate applies an arithmetic operator. A quotient is a float, and so is a result that needs more
// than 64 bits. An operation without a result gives unknown.
func calculate(operator string, a, b value) value {
	if !a.isNumber() || !b.isNumber() {
		return value{}
	}
	exact := a.kind == integer && b.kind == integer
	switch operator {
	case "/":
		return floatOf(a.number / b.number)
	case "%":
		if !exact || b.magnitude == 0 {
			return value{}
		}
		return integerOf(a.negative, a.magnitude%b.magnitude)
	case "*":
		if overflow, product := bits.Mul64(a.magnitude, b.magnitude); exact && overflow == 0 {
			return integerOf(a.negative != b.negative, product)
		}
		return floatOf(a.number * b.number)
	case "-":
		b.negative, b.number = !b.negative, -b.number
	}
	switch sum, overflow := bits.Add64(a.magnitude, b.magnitude, 0); {
	case !exact || (a.negative == b.negative && overflow != 0):
		return floatOf(a.number + b.number)
	case a.negative == b.negative:
		return integerOf(a.negative, sum)
	case a.magnitude < b.magnitude:
		return integerOf(b.negative, b.magnitude-a.magnitude)
	}
	return integerOf(a.negative, a.magnitude-b.magnitude)
}

func constant(v value) expression { return func() value { return v } }

func binary(operator string, left, right expression, apply func(string, value, value) value) expression {
	return func() value { return apply(operator, left(), right()) }
}

func isNull(e expression) expression {
	return func() value { return booleanOf(e().kind == unknown) }
}

func not(e expression) expression {
	return func() value {
		if v := e(); v.kind == boolean {
			return booleanOf(v.is(false))
		}
		return value{}
	}
}

// connect joins two conditions, either of which decides the result if it has the decisive value: true
// for OR, and false for AND. An operand that is no boolean counts as unknown.
func connect(left, right expression, decisive bool) expression {
	return func() value {
		a := left()
		if a.is(decisive) {
			return a
		}
		if b := right(); b.is(decisive) || (a.kind == boolean && b.kind == boolean) {
			return b
		}
		return value{}
	}
}
