package httpserver

import (
	"encoding/json"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqpjson"
)

// maxValueDepth limits the nesting of tables. The AMQP decoder's limit is lower.
const maxValueDepth = 64

// jsonTable converts any AMQP table to values that encoding/json can encode. It never returns nil,
// because RabbitMQ prints {} when there are no arguments.
func jsonTable(table map[string]any) map[string]any {
	out := make(map[string]any, len(table))
	for k, v := range table {
		out[k] = jsonValue(v, 0)
	}
	return out
}

// jsonValue turns an AMQP field value into JSON as RabbitMQ's management plugin does: bytes become
// strings, and times become seconds. NaN and infinities, which JSON lacks, become strings.
func jsonValue(v any, depth int) any {
	if depth > maxValueDepth {
		return "…"
	}
	switch v := v.(type) {
	case nil, bool, int, int8, int16, int32, int64, uint, uint8, uint16, uint32, uint64:
		return v
	case string:
		return printable(v)
	case []byte:
		return printable(string(v))
	case float32, float64, amqp.Decimal, time.Time:
		return json.RawMessage(amqpjson.API.AppendValue(nil, v))
	}
	// Tables and arrays have named types from the package that decoded them, so use reflection.
	switch r := reflect.ValueOf(v); r.Kind() {
	case reflect.Map:
		out := make(map[string]any, r.Len())
		for it := r.MapRange(); it.Next(); {
			out[fmt.Sprint(it.Key().Interface())] = jsonValue(it.Value().Interface(), depth+1)
		}
		return out
	case reflect.Slice, reflect.Array:
		out := make([]any, r.Len())
		for i := range out {
			out[i] = jsonValue(r.Index(i).Interface(), depth+1)
		}
		return out
	default:
		return fmt.Sprint(v)
	}
}

func printable(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }

// The types "flag" and "number" are for request fields. They also accept JSON strings, since tools
// send "true" and "5".
type (
	flag   bool
	number int
)

// UnmarshalJSON implements json.Unmarshaler.
func (f *flag) UnmarshalJSON(text []byte) error {
	value := strings.Trim(string(text), `"`)
	if value != "true" && value != "false" && value != "null" {
		return fmt.Errorf("want true or false, not %s", text)
	}
	if value != "null" {
		*f = value == "true"
	}
	return nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (n *number) UnmarshalJSON(text []byte) error {
	if string(text) == "null" {
		return nil
	}
	value, err := strconv.Atoi(strings.Trim(string(text), `"`))
	if err != nil {
		return fmt.Errorf("want a number, not %s", text)
	}
	*n = number(value)
	return nil
}
