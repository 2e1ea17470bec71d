package queueargs

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// Retry returns q's settings for delayed retry. Invalid values
// count as absent, because earlier releases stored the arguments without a check.
func Retry(q *topology.Queue) (r queue.Retry) {
	kind := q.Argument("x-delayed-retry-type")
	r.AfterFailure, r.AfterReturn = kind == "all" || kind == "failed", kind == "all" || kind == "returned"
	if !r.Enabled() {
		return r
	}
	positive := func(name string) int64 {
		n, _ := amqp.Integer(q.Argument(name))
		return max(n, 0)
	}
	r.Min, r.Max = lifetime(positive("x-delayed-retry-min")), lifetime(positive("x-delayed-retry-max"))
	r.Multiplier = uint32(min(positive("x-delayed-retry-multiplier"), math.MaxUint32))
	switch {
	case r.Min == 0:
		return queue.Retry{}
	case r.Max == 0 && r.Multiplier == 0:
		r.Max = r.Min // RabbitMQ's default.
	case r.Max == 0:
		r.Max = lifetime(math.MaxInt64) // LavinMQ's default.
	}
	return r
}
