package queueargs

import (
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ConsumerTimeout returns how long a consumer may hold a message of q, or 0 if there is no limit. The
// first valid value counts: the consumer's own x-consumer-timeout, the queue's argument or policy,
// and the broker's setting.
func ConsumerTimeout(q *topology.Queue, own any, broker time.Duration) time.Duration {
	var ofPolicy any // It counts if the queue's argument is invalid, which release 0.2.0 allowed.
	if applied := q.Policies(); applied != nil && applied.Overrides()["consumer-timeout"] == nil {
		ofPolicy = applied.Definition["consumer-timeout"]
	}
	for _, v := range [...]any{own, q.Argument("x-consumer-timeout"), ofPolicy} {
		if ms, ok := milliseconds(v); ok && ms >= 0 {
			return lifetime(ms)
		}
	}
	return broker
}

// milliseconds reads a number, which may be written as text.
func milliseconds(v any) (ms int64, ok bool) {
	if text, isText := v.(string); isText {
		ms, err := strconv.ParseInt(text, 10, 64)
		return ms, err == nil
	}
	return amqp.Integer(v)
}
