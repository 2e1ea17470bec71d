package queueargs

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// ConsumerTimeout returns how long a consumer may hold a message of q, or 0 if there is no limit. The
// first valid value counts: the consumer's own x-consumer-timeout, the queue's argument or policy,
// and the broker's setting.
func ConsumerTimeout(q *topology.Queue, own any, broker time.Duration) time.Duration {
	ofQueue := q.Argument("x-consumer-timeout")
	if _, isText := ofQueue.(string); isText { // Text sets no time, and must not hide the policy's time.
		if applied := q.Policies(); applied != nil {
			ofQueue = applied.Definition["consumer-timeout"]
		}
	}
	for _, v := range [...]any{own, ofQueue} {
		if ms, ok := amqp.Integer(v); ok && ms >= 0 {
			return lifetime(ms)
		}
	}
	return broker
}
