package queueargs

import (
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// AppendPublish appends the op that enqueues a message in queues of one group. The argument "body"
// is the size of the message's body. The caller must append the body next. The properties may
// include BCC keys (entry.WithBCC).
func AppendPublish(ops []byte, queues []entry.QueueID, exchange, key, properties []byte, body int) []byte {
	size := entry.ContentSize(len(exchange), len(key), len(properties), body)
	visible := entry.Visible(properties)
	return entry.AppendContentHead(appendEnqueue(ops, queues, visible, size), exchange, key, properties)
}

// Restored describes a message that a migration passes with the op queue.Restored. That op carries a
// delivery count, and length limits refuse it only under the rule queue.RefuseIfFull.
type Restored struct {
	// Deliveries counts the earlier deliveries. A count above 0 marks the message as redelivered.
	Deliveries uint32
	// Expires and MessageTTL are the queue's settings. A restored message does not inherit them, so its
	// op has to hold the TTL.
	Expires    bool
	MessageTTL time.Duration
}

// AppendPublish is like the function AppendPublish, and also applies o.LimitRule, and o.Delay or o.Restored.
func (o *PublishOptions) AppendPublish(ops []byte, queues []entry.QueueID, exchange, key, properties []byte, body int) []byte {
	if o.Restored == nil {
		ops = queue.AppendLimitRule(ops, o.LimitRule)
		return AppendPublish(queue.AppendDelay(ops, o.Delay), queues, exchange, key, properties, body)
	}
	// The op's own redelivered flag stays unset, because it would mark all waiting messages too.
	ops = queue.AppendRestored(ops, &queue.Backlogged{Deliveries: o.Restored.Deliveries})
	ops = queue.AppendLimitRule(ops, o.LimitRule)
	size := entry.ContentSize(len(exchange), len(key), len(properties), body)
	return entry.AppendContentHead(o.Restored.appendEnqueue(ops, queues, properties, size), exchange, key, properties)
}

func (r *Restored) appendEnqueue(ops []byte, queues []entry.QueueID, properties amqp.RawProperties, size int) []byte {
	if own, expires := expiration(properties); !r.Expires || (expires && own < r.MessageTTL) {
		return appendEnqueue(ops, queues, properties, size)
	}
	ops = AppendPriority(ops, properties)
	return queue.AppendEnqueueExpiring(ops, r.MessageTTL, queues, size)
}

// AppendPriority appends the op for a message's priority, if the message has one. Priority 0 needs
// the op too, because a queue of type quorum ranks it below a message without a priority.
func AppendPriority(ops []byte, properties amqp.RawProperties) []byte {
	if properties.Flags()&amqp.FlagPriority == 0 {
		return ops
	}
	return queue.AppendPriority(ops, properties.Priority())
}

// expiration returns the TTL from a message's properties. Package messaging has already refused
// publishes with an invalid expiration.
func expiration(properties amqp.RawProperties) (ttl time.Duration, expires bool) {
	text, ok := properties.Expiration()
	if !ok {
		return 0, false
	}
	n, err := strconv.ParseInt(string(text), 10, 64)
	return time.Duration(n) * time.Millisecond, err == nil
}

// appendEnqueue appends an enqueue op with the priority and expiration from the message's
// properties. The caller appends the content, which is size bytes long.
func appendEnqueue(ops []byte, queues []entry.QueueID, properties amqp.RawProperties, size int) []byte {
	ops = AppendPriority(ops, properties)
	if properties.Flags()&amqp.FlagExpiration != 0 {
		if ttl, expires := expiration(properties); expires {
			return queue.AppendEnqueueExpiring(ops, ttl, queues, size)
		}
	}
	return queue.AppendEnqueue(ops, queues, size)
}
