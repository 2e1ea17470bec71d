// Package fieldvalue compares, validates and prints the values in AMQP tables exactly as RabbitMQ does. The tables
// are arguments, headers and the definitions of policies.
package fieldvalue

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Type returns RabbitMQ's name for a field's type.
func Type(v any) string {
	switch v.(type) {
	case bool:
		return "bool"
	case int8:
		return "byte"
	case uint8:
		return "unsignedbyte"
	case int16:
		return "short"
	case uint16:
		return "unsignedshort"
	case int32:
		return "signedint"
	case uint32:
		return "unsignedint"
	case int64, int:
		return "long"
	case float32:
		return "float"
	case float64:
		return "double"
	case amqp.Decimal:
		return "decimal"
	case string:
		return "longstr"
	case []byte:
		return "binary"
	case []any:
		return "array"
	case time.Time:
		return "timestamp"
	case amqp.Table:
		return "table"
	}
	return "void"
}

// Text prints a field's value as RabbitMQ does in its error texts: strings unchanged, and
// everything else as an Erlang term.
func Text(v any) string {
	switch v := v.(type) {
	case string:
		return v
	case []byte:
		return string(v)
	}
	return string(AppendTerm(nil, v))
}

// maxTerm is the length at which AppendTerm stops printing. An AMQP error text holds only 255 bytes.
const maxTerm = 300

// AppendTerm prints a value as an Erlang term.
func AppendTerm(dst []byte, v any) []byte {
	if len(dst) > maxTerm {
		return dst
	}
	if n, ok := amqp.Integer(v); ok {
		return strconv.AppendInt(dst, n, 10)
	}
	switch v := v.(type) {
	case bool:
		return strconv.AppendBool(dst, v)
	case string:
		return append(append(append(dst, `<<"`...), v...), `">>`...)
	case []byte:
		return AppendTerm(dst, string(v))
	case time.Time:
		return strconv.AppendInt(dst, v.Unix(), 10)
	case float32:
		return appendFloatTerm(dst, float64(v))
	case float64:
		return appendFloatTerm(dst, v)
	case amqp.Decimal:
		return fmt.Appendf(dst, "{%d,%d}", v.Scale, v.Value)
	case []any:
		dst = append(dst, '[')
		for i, e := range v {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(append(append(dst, '{'), Type(e)...), ',')
			dst = append(AppendTerm(dst, e), '}')
		}
		return append(dst, ']')
	case amqp.Table:
		dst = append(dst, '[')
		for i, name := range slices.Sorted(maps.Keys(v)) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = AppendTerm(append(dst, '{'), name)
			dst = append(append(append(dst, ','), Type(v[name])...), ',')
			dst = append(AppendTerm(dst, v[name]), '}')
		}
		return append(dst, ']')
	}
	return append(dst, "undefined"...)
}

// appendFloatTerm prints a float as Erlang does, with at least one digit after the point. It uses
// an exponent if that is shorter, or if the magnitude is 2^53 or more.
func appendFloatTerm(dst []byte, f float64) []byte {
	if math.IsInf(f, 0) || math.IsNaN(f) { // Erlang has no such floats
		return append(dst, "undefined"...)
	}
	plain := strconv.FormatFloat(f, 'f', -1, 64)
	if !strings.Contains(plain, ".") {
		plain += ".0"
	}
	mantissa, exponent, _ := strings.Cut(strconv.FormatFloat(f, 'e', -1, 64), "e")
	if !strings.Contains(mantissa, ".") {
		mantissa += ".0"
	}
	sign := ""
	if exponent[0] == '-' {
		sign = "-"
	}
	scientific := mantissa + "e" + sign + strings.TrimLeft(exponent[1:], "0")
	if f != 0 && (len(scientific) < len(plain) || math.Abs(f) >= 1<<53) {
		return append(dst, scientific...)
	}
	return append(dst, plain...)
}
