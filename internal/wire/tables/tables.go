// Package tables converts decoded JSON to AMQP tables, and one codec's tables to those of another.
package tables

import (
	"encoding/json"
	"reflect"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Convert copies a table. A json.Number becomes an int64 if it is whole, else a float64. All nested
// tables get the type T, because amqp091-go and the broker's codec each accept only their own table type.
// The result is never nil.
func Convert[T ~map[string]any](table map[string]any) T {
	out := make(T, len(table))
	for name, value := range table {
		out[name] = Field[T](value)
	}
	return out
}

// Field is like Convert, for one value.
func Field[T ~map[string]any](value any) any {
	switch value := value.(type) {
	case json.Number:
		if n, err := value.Int64(); err == nil {
			return n
		}
		f, _ := value.Float64() // A number beyond the range becomes an infinity.
		return f
	case []byte:
		return value
	}
	switch v := reflect.ValueOf(value); v.Kind() {
	case reflect.Map:
		out := make(T, v.Len())
		for name, inner := range v.Seq2() {
			out[name.String()] = Field[T](inner.Interface())
		}
		return out
	case reflect.Slice:
		list := make([]any, v.Len())
		for i := range list {
			list[i] = Field[T](v.Index(i).Interface())
		}
		return list
	}
	return value
}

// ForClient copies a table of our codec into the types of amqp091-go. The result is never nil.
func ForClient(table amqp.Table) amqp091.Table {
	converted := make(amqp091.Table, len(table))
	for name, value := range table {
		converted[name] = FieldForClient(value)
	}
	return converted
}

// FieldForClient is like ForClient, for one value.
func FieldForClient(value any) any {
	switch v := value.(type) {
	case amqp.Table:
		return ForClient(v)
	case []any:
		converted := make([]any, len(v))
		for i, element := range v {
			converted[i] = FieldForClient(element)
		}
		return converted
	case amqp.Decimal:
		return amqp091.Decimal(v)
	}
	return value
}
