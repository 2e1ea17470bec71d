package messaging

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// The cluster deletes the in-memory queues of a broker that it can't reach. If that broker was only paused or
// partitioned, its clients are still connected, and would wait for messages for ever: no library expects an exclusive
// queue to end before its connection, and many ignore a cancel.
//
// All libraries recover from a broker's stop. So the broker closes these connections with the error of a stop.

// QueuesLost closes the connections that own or consume queues which the topology has dropped from this
// broker's memory. It doesn't block. It costs O(connections + consumers) unless all the queues are exclusive.
func (s *Service) QueuesLost(queues []*topology.Queue) {
	shared := make(map[entry.QueueID]bool)
	for _, q := range queues {
		if !q.Exclusive {
			shared[q.ID] = true
		} else if c := s.connections.owner(q.Owner); c != nil {
			c.closeForLost(q)
		}
	}
	if len(shared) == 0 {
		return
	}
	for _, c := range s.connections.unsorted() {
		for _, consumer := range c.consumers.allConsumers() {
			if q := consumer.queue; shared[q.ID] {
				c.closeForLost(q)
			}
		}
	}
}

// closeForLost closes the connection, and names the lost queue as the reason. Safe from any goroutine.
func (c *Connection) closeForLost(q *topology.Queue) {
	var hasVhost bool
	c.service.metadata.View(func(state *topology.State) { _, hasVhost = state.Vhost(q.Vhost) })
	if !hasVhost || !c.life.isRunning() { // CloseOrphans tells the clients of a deleted vhost.
		return
	}
	const text = "%s was paused or partitioned, so the cluster has deleted its in-memory queue '%s' in vhost '%s': connect again"
	c.life.forceClosed(amqp.ConnectionForced(text, c.service.config.Name, q.Name, q.Vhost).OfKind(amqp.KindShutdown))
}
