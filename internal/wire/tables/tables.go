// Package tables converts tables to the types of amqp091-go: those of our codec, and objects that encoding/json has
// decoded as a part of a larger document. Package amqpjson reads JSON text.
package tables

import (
	"encoding/json"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ForClient copies a table into the types of amqp091-go. A json.Number becomes an int64 if it is written like one, and
// otherwise a float64. The result is never nil.
func ForClient(table map[string]any) amqp091.Table {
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
	case map[string]any:
		return ForClient(v)
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return n
		}
		f, _ := v.Float64() // A number beyond the range becomes an infinity.
		return f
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
