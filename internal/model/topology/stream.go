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

// neverStream reports whether a queue must not become a stream, even if that is its vhost's default type. The
// broker itself declares the queues of MQTT's sessions and of the aliveness check. It must take messages out of
// them, which a stream doesn't allow.
func neverStream(name string) bool {
	return name == "aliveness-test" || strings.HasPrefix(name, mqttstate.QueuePrefix)
}

// checkStreamSizes validates a stream's segment size and filter size. It runs before the general check of
// arguments, because RabbitMQ has special error texts for these two.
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
