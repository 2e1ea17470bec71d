package amqpjson

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"strings"
	"time"

	"github.com/tidwall/gjson"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const typeNames = "int8, uint8, int16, uint16, int32, uint32, int64, float, double, decimal, timestamp, bytes or base64"

// cutType splits a type into its name, and the exact number that may follow it.
func cutType(typ string) (name, exact string) {
	name, exact, _ = strings.Cut(typ, " ")
	return name, exact
}

// parseTyped reads a value that has a type.
func parseTyped(v gjson.Result, typ string) (parsed any, err error) {
	name, exact := cutType(typ)
	switch name {
	case "int8":
		parsed, err = parseInteger[int8](v, math.MinInt8, math.MaxInt8)
	case "uint8":
		parsed, err = parseInteger[uint8](v, 0, math.MaxUint8)
	case "int16":
		parsed, err = parseInteger[int16](v, math.MinInt16, math.MaxInt16)
	case "uint16":
		parsed, err = parseInteger[uint16](v, 0, math.MaxUint16)
	case "int32":
		parsed, err = parseInteger[int32](v, math.MinInt32, math.MaxInt32)
	case "uint32":
		parsed, err = parseInteger[uint32](v, 0, math.MaxUint32)
	case "int64":
		parsed, err = parseLong(v, exact)
	case "float":
		parsed, err = parseFloat(v, exact)
	case "double":
		parsed, err = parseDouble(v, exact)
	case "decimal":
		parsed, err = parseDecimal(v, exact)
	case "timestamp":
		parsed, err = parseTimestamp(v, exact)
	case "bytes":
		parsed, err = parseBytes(v)
	case "base64":
		parsed, err = parseBase64(v)
	default:
		return nil, fmt.Errorf("unknown type %.40q: want %s", typ, typeNames)
	}
	if err != nil {
		return nil, fmt.Errorf("its type is %s: %w", name, err)
	}
	return parsed, nil
}

// plainInteger parses a number without a point or an exponent.
func plainInteger(text string) (int64, bool) {
	if text == "" || strings.ContainsAny(text, ".eE") { // The error of ParseInt would allocate.
		return 0, false
	}
	n, err := strconv.ParseInt(text, 10, 64)
	return n, err == nil
}

// wholeNumber also accepts spellings such as 5.0 and 1e+17.
func wholeNumber(v gjson.Result) (int64, bool) {
	if n, ok := plainInteger(v.Raw); ok {
		return n, true
	}
	return int64(v.Num), v.Type == gjson.Number && v.Num == math.Trunc(v.Num) && math.Abs(v.Num) < 1<<63
}

func parseInteger[T int8 | uint8 | int16 | uint16 | int32 | uint32](v gjson.Result, least, most int64) (T, error) {
	n, ok := wholeNumber(v)
	if !ok || n < least || n > most {
		return 0, want(fmt.Sprintf("a whole number from %d to %d", least, most), v)
	}
	return T(n), nil
}

// parseLong also takes digits in a string, which is the only way to write a large integer with jq.
func parseLong(v gjson.Result, exact string) (int64, error) {
	if original, ok := plainInteger(exact); ok && isRounded(v, original) {
		return original, nil
	}
	n, ok := wholeNumber(v)
	if v.Type == gjson.String {
		n, ok = plainInteger(v.Str)
	}
	if !ok {
		return 0, want("a whole number of 64 bits", v)
	}
	return n, nil
}

// isRounded reports whether v is what a tool prints after it has read original as a double. Other digits are an edit,
// even if they give the same double.
func isRounded(v gjson.Result, original int64) bool {
	rounded := v.Num
	if v.Type != gjson.Number || (rounded != float64(original) && rounded != roundedTwice(original)) {
		return false
	}
	if _, ok := plainInteger(v.Raw); !ok {
		return true
	}
	return v.Raw == strconv.FormatFloat(rounded, 'f', -1, 64) || v.Raw == strconv.FormatFloat(rounded, 'f', 0, 64)
}

// roundedTwice returns the double that jq 1.7 makes of an integer, which it first rounds to 17 digits.
func roundedTwice(n int64) float64 {
	f, _ := strconv.ParseFloat(new(big.Float).SetInt64(n).Text('e', 16), 64) // The text is a number within the range.
	return f
}

func parseFloat(v gjson.Result, exact string) (float32, error) {
	f, err := parseFloating(v, 32)
	if !math.IsNaN(f) {
		return float32(f), err
	}
	bits, err := strconv.ParseUint(cmp.Or(exact, strconv.Itoa(floatNaN)), 0, 32)
	return math.Float32frombits(uint32(bits)), err
}

func parseDouble(v gjson.Result, exact string) (float64, error) {
	f, err := parseFloating(v, 64)
	if !math.IsNaN(f) {
		return f, err
	}
	bits, err := strconv.ParseUint(cmp.Or(exact, strconv.FormatUint(doubleNaN, 10)), 0, 64)
	return math.Float64frombits(bits), err
}

func parseFloating(v gjson.Result, bits int) (float64, error) {
	text := v.Raw
	if v.Str == "NaN" || v.Str == "+Inf" || v.Str == "-Inf" {
		text = v.Str
	}
	f, err := strconv.ParseFloat(text, bits)
	switch {
	case errors.Is(err, strconv.ErrRange):
		return 0, want(fmt.Sprintf("a number that fits into %d bits", bits), v)
	case err != nil:
		return 0, want(`a number, "NaN", "+Inf" or "-Inf"`, v)
	}
	return f, nil
}

// parseDecimal takes the scale from the digits after the point.
func parseDecimal(v gjson.Result, exact string) (amqp.Decimal, error) {
	text := v.Raw
	if original, err := strconv.ParseFloat(exact, 64); err == nil && v.Type == gjson.Number && original == v.Num {
		text = exact
	}
	mantissa, exponentText, _ := strings.Cut(strings.ToLower(text), "e")
	whole, fraction, _ := strings.Cut(mantissa, ".")
	exponent, exponentErr := strconv.ParseInt(cmp.Or(exponentText, "0"), 10, 16)
	scale := len(fraction) - int(exponent)
	value, err := strconv.ParseInt(whole+fraction+strings.Repeat("0", max(-scale, 0)), 10, 32)
	if err != nil || exponentErr != nil || scale > math.MaxUint8 {
		return amqp.Decimal{}, want("a number whose digits fit into 32 bits", v)
	}
	return amqp.Decimal{Scale: uint8(max(scale, 0)), Value: int32(value)}, nil
}

func parseTimestamp(v gjson.Result, exact string) (time.Time, error) {
	if v.Type == gjson.String {
		if date, err := time.Parse(time.RFC3339, v.Str); err == nil && date.Nanosecond() == 0 {
			return date.UTC(), nil
		}
	}
	seconds, err := parseLong(v, exact)
	if err != nil {
		return time.Time{}, want(`whole seconds since 1970, or a date such as "2030-01-31T08:00:00Z"`, v)
	}
	return time.Unix(seconds, 0).UTC(), nil
}

func parseBytes(v gjson.Result) ([]byte, error) {
	if v.Type != gjson.String {
		return nil, want("a string", v)
	}
	return []byte(Unescape(v.Str)), nil
}

func parseBase64(v gjson.Result) ([]byte, error) {
	b, err := base64.StdEncoding.DecodeString(v.Str)
	if err != nil || v.Type != gjson.String {
		return nil, want("a string in base64", v)
	}
	return b, nil
}
