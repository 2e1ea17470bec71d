package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// In some protocols a client subscribes to a topic, and the broker makes a queue in memory for it. If such a
// subscriber stops reading, its queue would grow until an alarm blocks every publisher. So the group watches these
// queues. If a subscriber must go, the broker closes its connection and deletes its queues. Package backlogs says when.

// Subscriber describes a connection to the group that watches its queues. ID is the connection's id. The group calls
// Exceeded once if the subscriber must go. IsHeldUp reports whether the broker itself delays the deliveries, so that
// the subscriber doesn't count as stuck.
type Subscriber struct {
	ID       string
	IsHeldUp func() bool
	Exceeded func(queues []entry.QueueID, messages uint64, bytes int64)
}

// boundSubscription makes a new queue count toward the connection's backlog. REQUIRES: the queue is exclusive to the
// connection.
func (c *Connection) boundSubscription(q *topology.Queue) {
	s := c.service
	if s.config.Bound == nil {
		return
	}
	exceeded := func(queues []entry.QueueID, messages uint64, bytes int64) {
		s.counts.slowSubscribers.Add(1)
		s.counts.slowMessages.Add(messages)
		go c.endSlowSubscriber(queues, messages, bytes)
	}
	s.config.Bound(q.ID, Subscriber{ID: c.id, IsHeldUp: c.OutputAwaitsMemory, Exceeded: exceeded})
}

// OutputAwaitsMemory reports whether the writer waits for memory, which is not the client's fault. Safe from any goroutine.
func (c *Connection) OutputAwaitsMemory() bool { return c.holding.writerWaits.Load() }

// endSlowSubscriber closes the connection. It deletes the queues without waiting for that close, because a
// connection whose client doesn't read takes seconds to end.
func (c *Connection) endSlowSubscriber(queues []entry.QueueID, messages uint64, bytes int64) {
	c.log.Warn("a subscriber is too slow, so its connection is closed and its messages are dropped",
		"user", c.user, "vhost", c.vhost, "queues", len(queues), "messages", messages, "bytes", bytes)
	c.life.forceClosed(amqp.ResourceError(
		"the subscriber is too slow: %d messages with %d bytes wait in its temporary queues, and are dropped. A durable queue can hold more",
		messages, bytes))
	ctx, cancel := c.service.releaseContext()
	defer cancel()
	for _, id := range queues {
		var q *topology.Queue
		c.service.metadata.View(func(t *topology.State) { q = t.QueueByID(id) })
		if q == nil {
			continue
		}
		if _, err := c.service.metadata.DeleteQueue(ctx, q, false, false); err != nil {
			c.log.Debug("a slow subscriber's queues will end with its connection", "err", err)
			return
		}
	}
}
