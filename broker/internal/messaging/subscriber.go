package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The broker makes a queue in memory for some subscriptions. If such a subscriber stalls, its queue would grow
// until an alarm blocks every publisher. So the queue has a bound, at which its connection ends. Dropping only
// some messages would be gentler, but the subscriber could not notice that.

// boundSubscription gives a new queue that bound. REQUIRES: the queue is exclusive to the connection.
func (c *Connection) boundSubscription(q *topology.Queue) {
	s := c.service
	if s.config.Bound == nil {
		return
	}
	s.config.Bound(q.ID, func(messages uint64, bytes int64) {
		s.counts.slowSubscribers.Add(1)
		s.counts.slowMessages.Add(messages)
		go c.endSlowSubscriber(q, messages, bytes)
	})
}

// endSlowSubscriber deletes the queue at once, because a stalled connection takes seconds to end.
func (c *Connection) endSlowSubscriber(q *topology.Queue, messages uint64, bytes int64) {
	c.log.Warn("a subscriber is too slow, so its connection is closed and its messages are dropped",
		"queue", q.Name, "vhost", q.Vhost, "messages", messages, "bytes", bytes)
	c.life.forceClosed(amqp.ResourceError(
		"the subscriber is too slow: %d messages with %d bytes wait in its queue '%s', and are dropped. A durable queue can hold more",
		messages, bytes, q.Name))
	ctx, cancel := c.service.releaseContext()
	defer cancel()
	_, _ = c.service.metadata.DeleteQueue(ctx, q, false, false) // If this fails, the queue goes with the connection.
}
