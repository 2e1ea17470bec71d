package topology

import (
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// IsStream reports whether the queue keeps its messages for any number of readers.
func (q *Queue) IsStream() bool { return q.Type == "stream" }

// neverStream reports whether the broker itself declares the queue and takes messages out of it, as it does
// for MQTT's sessions and the aliveness check.
func neverStream(name string) bool {
	return name == "aliveness-test" || strings.HasPrefix(name, mqttstate.QueuePrefix)
}

// checkStreamSizes refuses the sizes for which RabbitMQ's text differs from the catalogue's.
func checkStreamSizes(arguments amqp.Table) *amqp.Error {
	segment, filter := catalogue.Named("x-stream-max-segment-size-bytes"), catalogue.Named("x-stream-filter-size-bytes")
	if n, _ := amqp.Integer(arguments[segment.Name]); n > *segment.Max {
		return amqp.PreconditionFailed("Exceeded max value for %s", segment.Name)
	}
	if v, found := arguments[filter.Name]; found && fieldvalue.CheckNumber(filter, v) != "" {
		return amqp.PreconditionFailed("Invalid value for  %s", filter.Name) // RabbitMQ writes two spaces.
	}
	return nil
}
