package relocation

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// appendMessage appends the ops that enqueue a message in its queue's new group. The argument
// "left" is 0 for no TTL, and otherwise 1 more than the remaining TTL in milliseconds.
// gateway.Requests.Expiries returns TTLs in this form.
func appendMessage(ops []byte, q entry.QueueID, d *queue.Delivery, left uint64, retry queue.RetryState, m *entry.Content) []byte {
	ops = queue.AppendRelocated(queue.AppendRetryState(ops, retry), d.Message, d.Deliveries, d.Redelivered)
	annotated := queue.Annotated(*m, d.Annotations)
	return appendEnqueue(ops, q, left, &annotated)
}

// appendDelayed is appendMessage for a delayed message.
func appendDelayed(ops []byte, q entry.QueueID, d *queue.DelayedMessage, pass *delayedPass, m *entry.Content) []byte {
	ops = queue.AppendRelocated(ops, d.ID, d.Deliveries, false)
	ops = queue.AppendStampedDueTime(ops, d.Due/int64(time.Millisecond)+pass.ahead, queueargs.StoredStamp(m.Properties))
	left := uint64(0)
	if d.Expires {
		left = uint64(d.Lifetime.Milliseconds()) + 1
	}
	return appendEnqueue(ops, q, left, m)
}

func appendEnqueue(ops []byte, q entry.QueueID, left uint64, m *entry.Content) []byte {
	ops = queueargs.AppendPriority(ops, m.Properties)
	properties := entry.WithOrigin(m.Field(), m.Origin)
	size, queues := entry.ContentSize(len(m.Exchange), len(m.RoutingKey), len(properties), len(m.Body)), []entry.QueueID{q}
	if left > 0 {
		ops = queue.AppendEnqueueExpiring(ops, time.Duration(left-1)*time.Millisecond, queues, size)
	} else {
		ops = queue.AppendEnqueue(ops, queues, size)
	}
	return append(entry.AppendContentHead(ops, m.Exchange, m.RoutingKey, properties), m.Body...)
}
