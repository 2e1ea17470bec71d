package amqpjson

import (
	"bytes"
	"encoding/base64"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Style chooses how three kinds of value are spelled. Parse reads both styles.
type Style uint8

const (
	// Commands writes a timestamp as a date, a byte array in base64, and a float with the fewest digits.
	Commands Style = iota
	// API spells values as RabbitMQ's HTTP API does: a timestamp in seconds, a byte array as text, and a float as the
	// double that it equals. RabbitMQ ignores the types, so only these spellings still match after an import there.
	API
)

// maxSafeInteger is the largest integer that no other integer shares a double with.
const maxSafeInteger = 1<<53 - 1

// A date has a year from 0 to 9999. These are its limits in seconds since 1970.
const firstDate, lastDate = -62167219200, 253402300799

// These are the bits of the usual NaNs. The type of any other NaN repeats its bits.
const floatNaN, doubleNaN = 0x7fc00000, 0x7ff8000000000000

// AppendValue appends a field value as plain JSON. It takes the types of amqp.Table and of amqp091.Table.
func (s Style) AppendValue(dst []byte, v any) []byte {
	if n, ok := amqp.Integer(v); ok {
		return strconv.AppendInt(dst, n, 10)
	}
	switch v := inCodecType(v).(type) {
	case nil:
		return append(dst, "null"...)
	case bool:
		return strconv.AppendBool(dst, v)
	case string:
		return appendText(dst, v)
	case []byte:
		if s == API {
			return appendText(dst, string(v))
		}
		return appendBase64(dst, v)
	case float32:
		if s == API {
			return appendFloat(dst, float64(v), 64)
		}
		return appendFloat(dst, float64(v), 32)
	case float64:
		return appendFloat(dst, v, 64)
	case amqp.Decimal:
		return appendDecimal(dst, v)
	case time.Time:
		if seconds := v.Unix(); s == API || seconds < firstDate || seconds > lastDate {
			return strconv.AppendInt(dst, seconds, 10)
		}
		return append(v.UTC().AppendFormat(append(dst, '"'), time.RFC3339), '"')
	case []any:
		dst = append(dst, '[')
		for _, element := range v {
			dst = append(s.AppendValue(dst, element), ',')
		}
		return closeWith(dst, ']')
	case amqp.Table:
		dst = append(dst, '{')
		for _, name := range appendNames(make([]string, 0, fewNames), v) {
			dst = append(appendText(dst, name), ':')
			dst = append(s.AppendValue(dst, v[name]), ',')
		}
		return closeWith(dst, '}')
	}
	panic(fmt.Sprintf("amqpjson: %T is no field value", v))
}

// AppendTypes appends the types that Parse needs beside the JSON of AppendValue. It appends nothing if Parse needs none.
func (s Style) AppendTypes(dst []byte, v any) []byte {
	switch v := inCodecType(v).(type) {
	case int8:
		return append(dst, `"int8"`...)
	case uint8:
		return append(dst, `"uint8"`...)
	case int16:
		return append(dst, `"int16"`...)
	case uint16:
		return append(dst, `"uint16"`...)
	case int32:
		return append(dst, `"int32"`...)
	case uint32:
		return append(dst, `"uint32"`...)
	case int64:
		if !isSafe(v) {
			return append(strconv.AppendInt(append(dst, `"int64 `...), v, 10), '"')
		}
	case []byte:
		if s == API {
			return append(dst, `"bytes"`...)
		}
		return append(dst, `"base64"`...)
	case float32:
		if bits := math.Float32bits(v); math.IsNaN(float64(v)) && bits != floatNaN {
			return fmt.Appendf(dst, `"float %#x"`, bits)
		}
		return append(dst, `"float"`...)
	case float64:
		if bits := math.Float64bits(v); math.IsNaN(v) && bits != doubleNaN {
			return fmt.Appendf(dst, `"double %#x"`, bits)
		}
		if math.IsNaN(v) || v == math.Trunc(v) { // An infinity is whole too.
			return append(dst, `"double"`...)
		}
	case amqp.Decimal:
		if v.Scale > 0 && v.Value%10 == 0 { // The last zero would get lost.
			return append(appendDecimal(append(dst, `"decimal `...), v), '"')
		}
		return append(dst, `"decimal"`...)
	case time.Time:
		if !isSafe(v.Unix()) {
			return append(strconv.AppendInt(append(dst, `"timestamp `...), v.Unix(), 10), '"')
		}
		return append(dst, `"timestamp"`...)
	case []any:
		return s.appendArrayTypes(dst, v)
	case amqp.Table:
		return s.appendTableTypes(dst, v)
	}
	return dst
}

func (s Style) appendArrayTypes(dst []byte, array []any) []byte {
	end := len(dst) // of the last type
	dst = append(dst, '[')
	found := false
	for _, element := range array {
		before := len(dst)
		dst = s.AppendTypes(dst, element)
		if len(dst) > before {
			end, found = len(dst), true
		} else {
			dst = append(dst, "null"...)
		}
		dst = append(dst, ',')
	}
	if !found {
		return dst[:end]
	}
	return append(dst[:end], ']')
}

func (s Style) appendTableTypes(dst []byte, table amqp.Table) []byte {
	start := len(dst)
	dst = append(dst, '{')
	for _, name := range appendNames(make([]string, 0, fewNames), table) {
		dst = s.appendNamedTypes(dst, name, table[name])
	}
	if len(dst) == start+1 {
		return dst[:start]
	}
	return closeWith(dst, '}')
}

// appendNamedTypes appends a name, the types of its value, and a comma. It appends nothing if v needs no types.
func (s Style) appendNamedTypes(dst []byte, name string, v any) []byte {
	named := append(appendText(dst, name), ':')
	typed := s.AppendTypes(named, v)
	if len(typed) == len(named) {
		return typed[:len(dst)]
	}
	return append(typed, ',')
}

// inCodecType converts the two kinds of value for which amqp091-go has types of its own.
func inCodecType(v any) any {
	switch v := v.(type) {
	case amqp091.Table:
		return amqp.Table(v)
	case map[string]any:
		return amqp.Table(v)
	case amqp091.Decimal:
		return amqp.Decimal(v)
	}
	return v
}

// fewNames is the number of a table's names that are sorted on the stack.
const fewNames = 16

// appendNames appends a table's names in order.
func appendNames(names []string, table amqp.Table) []string {
	for name := range table {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// closeWith ends an array or an object, of which each member was followed by a comma.
func closeWith(dst []byte, bracket byte) []byte {
	return append(bytes.TrimSuffix(dst, []byte(",")), bracket)
}

func isSafe(n int64) bool { return -maxSafeInteger <= n && n <= maxSafeInteger }

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}

// appendFloat appends a number that has a point or an exponent, or one of the strings "NaN", "+Inf" and "-Inf".
func appendFloat(dst []byte, f float64, bits int) []byte {
	switch size := math.Abs(f); {
	case math.IsNaN(f), math.IsInf(f, 0):
		return append(strconv.AppendFloat(append(dst, '"'), f, 'f', -1, bits), '"')
	case size != 0 && (size < 1e-6 || size >= 1e21):
		return strconv.AppendFloat(dst, f, 'e', -1, bits)
	case f == math.Trunc(f):
		return append(strconv.AppendFloat(dst, f, 'f', -1, bits), ".0"...)
	}
	return strconv.AppendFloat(dst, f, 'f', -1, bits)
}

// appendDecimal appends a number with d.Scale digits after its point.
func appendDecimal(dst []byte, d amqp.Decimal) []byte {
	digits, negative := strings.CutPrefix(strconv.Itoa(int(d.Value)), "-")
	if negative {
		dst = append(dst, '-')
	}
	if d.Scale == 0 {
		return append(dst, digits...)
	}
	scale := int(d.Scale)
	digits = strings.Repeat("0", max(scale+1-len(digits), 0)) + digits
	point := len(digits) - scale
	return append(append(append(dst, digits[:point]...), '.'), digits[point:]...)
}
