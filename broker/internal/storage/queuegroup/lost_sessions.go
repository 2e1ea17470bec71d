package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The leader gives up a session in two cases. The gateway.Server may dismiss the session, because its broker is lost
// or has not resumed it in time (Release). Or the session may fail to report to a new leader in time
// (PrepareDispatch). Each of the two methods calls many parts, so they belong to the Group itself.
//
// The session's broker may only be paused or partitioned, and may reconnect with its consumers. So both methods
// protect those consumers' queues from deletion for a while (absence, autoDelete). They also postpone the choice of
// another single active consumer for streams (turns).

// Release removes the channels and consumers of a dismissed session. One log entry both requeues their messages and
// removes the gateway's session from the log. Another consumer gets one of these messages only after that entry is
// committed. From then on, every later leader knows that the session was dropped.
func (g *Group) Release(from *gateway.Session) {
	// First finish the ordinary closes that are pending, so that their messages don't count as lost with this
	// broker.
	g.closings.finishClosing()
	// Propose the lingering submissions now, such as the session's last acks.
	g.loop.Flush()
	// lost collects the queues that lose a client's consumer.
	lost := make(map[entry.QueueID]bool)
	for _, channel := range channelsOf(from).sorted() {
		for _, c := range g.consumers.byChannel[channel] {
			if !c.detached {
				lost[c.Queue] = true
				g.absence.miss(c.Queue)
			}
		}
		g.turns.holdFor(channel)
		g.closings.closeChannel(channel, notByClient, func() {})
	}
	closed, requeued := g.closings.removeChannels()
	g.autoDelete.expectReconnects(func(q entry.QueueID) bool { return lost[q] })
	g.absence.beginGrace()
	g.tracer.traceAbandoned(requeued)
	// This adds the session's removal to the group's own ops. The next call adds the requeues, and proposes both.
	g.sessions.unlogSession(from)
	g.requeues.requeue(requeued, g.requeues.requeueLost)
	if len(g.Replica.OwnOps) > 0 { // Ops are left only if requeue had nothing to propose.
		g.Replica.ProposeOwn()
	}
	g.closings.channelsGone(closed)
}

// PrepareDispatch reports whether messages may be delivered. It is called once the leader has
// stopped waiting for gateways. It returns false until every message that a missing session may
// have held is marked as redelivered in the log.
func (g *Group) PrepareDispatch() bool {
	if !g.sessions.isRecovered() {
		g.sessions.setRecovered()
		g.Replica.Dispatcher.Recovered()
		// A broker has not reported. The log doesn't say which queues its clients consume from, so protect all
		// queues.
		if g.absence.missesBroker() {
			g.autoDelete.expectReconnects(func(entry.QueueID) bool { return true })
			for q := range g.Replica.State.UnsortedQueues() {
				g.absence.miss(q)
			}
		}
		// redeliverMissing returns ops only if a session has not reported. That session's broker may still deliver
		// to a stream's active consumer, so turns.hold postpones the start of another one.
		if ops := g.sessions.redeliverMissing(); len(ops) > 0 {
			g.turns.hold()
			g.sessions.proposeBeforeDispatch(ops)
		}
		// New consumers have waited until the leader knows the earlier ones. Attach them now.
		g.sessions.serveNewcomers()
	}
	return !g.sessions.hasPendingOps()
}
