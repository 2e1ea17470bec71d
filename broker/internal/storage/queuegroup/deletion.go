package queuegroup

import (
	"maps"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A client may make a deletion conditional: the queue must be empty, or it must be unused. Such a
// condition must still hold when the deletion is applied:
//
//   - If a message is published in the meantime, it precedes the deletion in the log, so the
//     deletion fails.
//   - Consumers exist only in the leader's memory, so the log can't order them. Instead, new
//     consumers wait for the deletion's result.
//
// A leader that can't know refuses:
//
//   - A paused or partitioned broker may still have a consumer: see absent.go.
//   - A sealed queue may have consumers and messages in another group. The client's broker then asks
//     again, first the former group (countWithClients) and then the new one.

// deletions maps each queue with a pending deletion to the callbacks that wait for the result.
type deletions map[entry.QueueID][]func()

// deleteQueue proposes to delete a queue, or replies with the reason for a refusal. If messages of the
// queue are being dead-lettered, it refuses the first request. The gateway must then wait until
// the dead-lettering has finished, and ask again.
func (g *Group) deleteQueue(from *gateway.Session, m *gateway.Message, reply func(*gateway.Message)) {
	ifUnused, ifEmpty, deadLettered := m.Delete()
	from.AfterReadIndex(func() {
		g.afterDeletion(from, m.Queue, func() {
			g.removeDeadNow() // A publish or a requeue of this round may have made messages die.
			info, there := g.state.Queue(m.Queue)
			mayBeUsed := info.Sealed || (there && g.missesConsumer(m.Queue))
			switch {
			case ifEmpty && (g.dispatcher.Ready(m.Queue) > 0 || info.Sealed):
				reply(gateway.NewReply(gateway.ErrNotEmpty))
			case ifUnused && (g.dispatcher.Consumers(m.Queue) > 0 || mayBeUsed):
				reply(gateway.NewReply(gateway.ErrInUse))
			case !deadLettered && g.isDeadLettering(m.Queue):
				reply(gateway.NewReply(gateway.ErrDeadLettering))
			case ifEmpty && g.mayKeepDead(m.Queue):
				reply(gateway.NewReply(gateway.ErrNotEmpty))
			default:
				g.proposeDeletion(m.Queue, ifEmpty, reply)
			}
		})
	})
}

// countWithClients returns a queue's counts for the reading gateway.OfClients. It takes O(consumers) time.
func (g *Group) countWithClients(q entry.QueueID) gateway.QueueCounts {
	counts := g.countAlive(q)
	counts.Consumers = 0
	for _, c := range g.consumers.byID {
		if c.Queue == q && c.isActiveClient() {
			counts.Consumers++
		}
	}
	if g.missesConsumer(q) {
		counts.Consumers++
	}
	return counts
}

// isActiveClient reports whether a client still counts on the consumer. An expelled one has yet to follow its queue.
func (c *consumer) isActiveClient() bool {
	return c.Priority != gateway.RelocationPriority && (!c.detached || c.expelled)
}

func (g *Group) proposeDeletion(q entry.QueueID, ifEmpty bool, reply func(*gateway.Message)) {
	ready, unacked := g.dispatcher.Ready(q), g.dispatcher.Unacked(q)
	s := &raftgroup.Submission{Done: func(o raftgroup.Outcome) {
		_, there := g.state.Queue(q)
		switch {
		case !isCommitted(o): // No reply: the next leader may commit the deletion, and the gateway asks that leader.
		case ifEmpty && there:
			reply(gateway.NewReply(gateway.ErrNotEmpty))
		default:
			if len(o.Ops) > 0 && o.Ops[0].N > ready+unacked { // Publishes were committed just before the deletion.
				ready = o.Ops[0].N - unacked
			}
			g.config.Metadata.Deleted(q)
			reply(gateway.NewRemovedReply(ready))
		}
	}}
	if ifEmpty {
		s.Ops = queue.AppendDeleteEmpty(raftgroup.TakeOps(), q, g.dispatcher.NotReady(q))
	} else {
		s.Ops = queue.AppendDelete(raftgroup.TakeOps(), q, false)
	}
	g.deletions[q] = nil
	s.OnApplied = append(s.OnApplied, func() {
		waiting := g.deletions[q]
		delete(g.deletions, q)
		for _, f := range waiting {
			f()
		}
	})
	g.loop.SubmitInternal(s)
}

// afterDeletion runs f once the queue has no pending deletion, usually at once. If by then the
// gateway has resumed its session or the leader has changed, f is dropped: the gateway asks again.
func (g *Group) afterDeletion(from *gateway.Session, q entry.QueueID, f func()) {
	if waiting, deleting := g.deletions[q]; deleting {
		g.deletions[q] = append(waiting, func() { g.afterDeletion(from, q, f) })
		return
	}
	if from.Served() {
		f()
	}
}

// HasQueuesOf implements gateway.Handler.
func (g *Group) HasQueuesOf(m *gateway.Message) bool { return g.state.HasQueuesOf(m.SubmittedOps()) }

// Discard deletes a queue that the topology has unregistered, if the queue exists and this broker leads
// the group. It first finishes the dead letters of all earlier rejections, requeues and publishes.
// Safe from any goroutine.
func (g *Group) Discard(record *topology.Queue) {
	q := record.ID
	holds := func() bool {
		_, there := g.state.Queue(q)
		return there && g.loop.Term() != 0 && g.loop.Err() == nil
	}
	g.loop.Call(func() {
		if !holds() {
			return
		}
		g.deadLettering.unregistered[q] = record
		g.loop.After(func() {
			g.removeDeadNow()
			g.afterDeadLettering(q, func() {
				if holds() {
					g.ownOps = queue.AppendDelete(g.ownOps, q, false)
				}
			})
		})
	})
}

// DiscardDeadLetters gives up the unfinished dead letters of a deleted vhost's queues. They must not
// reach a later vhost of the same name. Call it after Discard. Safe from any goroutine.
func (g *Group) DiscardDeadLetters(vhost string) {
	g.loop.Call(func() {
		maps.DeleteFunc(g.deadLettering.unregistered, func(_ entry.QueueID, q *topology.Queue) bool { return q.Vhost == vhost })
	})
}
