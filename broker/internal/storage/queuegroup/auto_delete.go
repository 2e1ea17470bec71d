package queuegroup

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A stored auto-delete queue ends at once if the leader sees its last consumer leave. If the queue loses that consumer
// in any other way, it waits for a new one. That covers all that a leader can't know: a consumer that ended during an
// election, a broken link, a restart of all brokers or a relocation. The log only says that the queue has had a consumer,
// so each new leader starts the wait again.
//
// The leader proposes the deletion itself. So a leader that was paused can't delete a queue that waits at its successor.
//
// Metadata.LastConsumerGone deletes the auto-delete queues in memory.

const (
	// consumerWait is how long a queue waits for a new consumer.
	consumerWait = 30 * time.Minute
	// returnGrace is how long the end of a consumer is still blamed on its broker, after that broker has returned from a
	// pause or a network partition. A paused broker reports its consumers before it notices that their clients have given up.
	// A new leader can't tell which broker has just returned, so it grants that time to all reported consumers.
	returnGrace = 10 * time.Second
	// leaveTimeout is how long the last consumer waits for its queue's end. Dead letters and relocations delay that end.
	leaveTimeout = time.Second
)

// parting says how a consumer has ended.
type parting bool

const (
	byClient   parting = false // its client has cancelled it, or has closed or lost its channel
	withBroker parting = true  // its broker has sent it away, or the leader doesn't know
)

// noteConsumer stops an auto-delete queue's wait for a consumer. It is also called for each consumer that a
// resuming gateway reports, whether the leader has kept that consumer or not.
func (g *Group) noteConsumer(c *consumer) {
	info, _ := g.state.Queue(c.Queue)
	if !info.Settings.AutoDelete || c.Priority == gateway.RelocationPriority {
		return
	}
	g.unconsumed.forget(c.Queue)
	if !info.Settings.HadConsumer {
		g.ownOps = queue.AppendNoteConsumer(g.ownOps, c.Queue)
	}
	if !c.session.gateway.Ready() {
		c.graceEnd = max(c.graceEnd, g.time()+int64(returnGrace))
	}
}

// hasLeft reports whether a consumer has ended by its client's choice. A link never has: it replaces its consumer
// when it changes its broker. During a recovery, a relocation or a broker's absence, the leader may not know all other consumers.
func (g *Group) hasLeft(c *consumer, how parting) bool {
	if !g.sessions.recovered || !g.isAtRest(c.Queue) || g.missesConsumer(c.Queue) {
		return false
	}
	return how == byClient && !c.OfLink && c.Priority != gateway.RelocationPriority && g.time() >= c.graceEnd
}

// expectReturn is called when the leader gives up consumers of the chosen queues, whose clients may still be connected
// to a paused or partitioned broker. None of the present consumers then counts as the last. It takes O(consumers) time.
func (g *Group) expectReturn(chosen func(entry.QueueID) bool) {
	end := g.time() + int64(consumerWait)
	for _, c := range g.consumers.byID {
		if chosen(c.Queue) {
			c.graceEnd = end
		}
	}
}

// awaitConsumer starts the wait of an auto-delete queue that has had a consumer, has none now, and isn't waiting yet.
func (g *Group) awaitConsumer(info *queue.Info) {
	if info.Settings.HadConsumer && g.dispatcher.Consumers(info.ID) == 0 && g.unconsumed.queues[info.ID] == nil {
		g.unconsumed.watch(info.ID, consumerWait)
		g.absence.miss(info.ID) // Neither a new leader nor a new group knows where that consumer was.
	}
}

// endNow makes deleteUnconsumed delete a queue in this round, if it can. The callback runs when the queue
// is unregistered, or after leaveTimeout.
func (g *Group) endNow(q entry.QueueID, done func()) {
	answer := sync.OnceFunc(g.onLoop(done))
	timeout := time.AfterFunc(leaveTimeout, answer)
	g.unconsumed.forget(q)
	g.unconsumed.watch(q, 0)
	g.unconsumed.queues[q].ended = func() {
		timeout.Stop()
		answer()
	}
}

// deleteUnconsumed proposes to delete the auto-delete queues whose time has come, with their messages.
func (g *Group) deleteUnconsumed() {
	now := g.loop.Now()
	for q := g.unconsumed.next(now); q != nil; q = g.unconsumed.next(now) {
		if !g.mayEnd(q.id) {
			g.unconsumed.checkAt(q, now.Add(raftgroup.TickInterval))
			continue
		}
		g.unconsumed.checkAt(q, now.Add(consumerWait)) // Applying the deletion removes the timer.
		info, _ := g.state.Queue(q.id)
		g.proposeDeletion(q.id, false, func(*gateway.Message) {
			if q.ended != nil {
				g.config.Metadata.LastConsumerGone(q.id, q.ended)
				return
			}
			g.loop.Logger().Warn("an auto-delete queue has ended, because no new consumer has come",
				"vhost", info.Settings.Vhost, "queue", info.Settings.Name, "waited", consumerWait, "messages", info.Messages+info.Delayed)
			g.config.Metadata.LastConsumerGone(q.id, func() {})
		})
	}
}

// mayEnd reports whether a queue without consumers can be deleted now. Its dead letters must have left, and a
// requeue may still cause one. While it changes groups, it may have consumers in the other group.
func (g *Group) mayEnd(id entry.QueueID) bool {
	info, _ := g.state.Queue(id)
	if !g.isThereToStay(id) || g.requeues[id] > 0 || g.isDeadLettering(id) || info.Sealed {
		return false
	}
	return g.isAtRest(id)
}

// isAtRest reports whether a queue is in this group, and no relocation is under way.
func (g *Group) isAtRest(id entry.QueueID) (is bool) {
	g.config.Metadata.View(func(s *topology.State) {
		q := s.QueueByID(id)
		is = q != nil && q.Home() == topology.Home{Group: g.config.ID}
	})
	return is
}
