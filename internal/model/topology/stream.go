package topology

import (
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/catalogue"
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
	if v, found := arguments[filter.Name]; found && checkNumber(filter, v) != "" {
		return amqp.PreconditionFailed("Invalid value for  %s", filter.Name) // RabbitMQ writes two spaces.
	}
	return nil
}

// ParseAge parses an age as x-max-age and x-stream-offset give it: a positive number and one of the
// units Y, M, D, h, m and s. As in RabbitMQ, a month has 30 days and a year 365.
func ParseAge(text string) (time.Duration, bool) {
	if text == "" {
		return 0, false
	}
	const day = 24 * time.Hour
	unit := map[byte]time.Duration{'Y': 365 * day, 'M': 30 * day, 'D': day, 'h': time.Hour, 'm': time.Minute, 's': time.Second}[text[len(text)-1]]
	n, err := strconv.ParseUint(text[:len(text)-1], 10, 63)
	if err != nil || unit == 0 || n == 0 {
		return 0, false
	}
	return time.Duration(min(n, uint64(math.MaxInt64/2/unit))) * unit, true
}
