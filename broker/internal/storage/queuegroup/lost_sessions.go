package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The leader gives up a session at two moments: when its broker is lost (Release), and when it has not reported to a
// new leader in time (PrepareDispatch). Both concern many parts, so the Group calls them in order.

// Release removes the channels and consumers of a gateway whose broker is gone. One log entry both
// requeues their messages and removes the gateway's session from the log. Another consumer gets one
// of these messages only after that entry is committed. From then on, every later leader knows that
// the session was dropped.
func (g *Group) Release(from *gateway.Session) {
	g.closings.finishClosing() // Other gateways' channels were closed in order.
	g.loop.Flush()
	lost := make(map[entry.QueueID]bool)
	for _, channel := range channelsOf(from).sorted() {
		for _, c := range g.consumers.byChannel[channel] {
			if c.isActiveClient() {
				lost[c.Queue] = true
				g.absence.miss(c.Queue)
			}
		}
		g.turns.holdFor(channel)
		g.closings.closeChannel(channel, withBroker, func() {})
	}
	closed, requeued := g.closings.removeChannels()
	g.autoDelete.expectReturn(func(q entry.QueueID) bool { return lost[q] })
	g.absence.beginGrace()
	g.tracer.traceAbandoned(requeued)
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
		if g.absence.missesBroker() { // The log doesn't say what its clients consume.
			g.autoDelete.expectReturn(func(entry.QueueID) bool { return true })
			for q := range g.Replica.State.UnsortedQueues() {
				g.absence.miss(q)
			}
		}
		if ops := g.sessions.redeliverMissing(); len(ops) > 0 {
			g.turns.hold()
			g.sessions.proposeBeforeDispatch(ops)
		}
		g.sessions.serveNewcomers()
	}
	return !g.sessions.hasPendingOps()
}
