package pumps

import (
	amqp091 "github.com/rabbitmq/amqp091-go"

	codec "github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ClientTable converts a table of the topology to the types of amqp091-go.
func ClientTable(t codec.Table) amqp091.Table {
	converted := make(amqp091.Table, len(t))
	for name, value := range t {
		converted[name] = clientValue(value)
	}
	return converted
}

func clientValue(value any) any {
	switch v := value.(type) {
	case codec.Table:
		return ClientTable(v)
	case []any:
		return convertList(v, clientValue)
	case codec.Decimal:
		return amqp091.Decimal{Scale: v.Scale, Value: int32(v.Value)}
	}
	return value
}
