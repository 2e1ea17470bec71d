package queuegroup

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A leader gives up an unreachable broker within seconds, so that other consumers get its unacked messages. But a
// paused or partitioned broker may still have consumers, and they return with it. The log doesn't say which queues
// they consume from. So the leader assumes for a while that they use all its queues, which also holds
// after a change of leader, and for a queue that arrives from another group.

// absenceGrace is how long the leader counts on the consumers of an absent broker. RabbitMQ
// keeps the consumers of a silent node for up to 75 s.
const absenceGrace = 90 * time.Second

// absence is the leader's record of brokers that it has given up, or has not heard from in its term.
type absence struct {
	graceEnd   time.Time
	returnedAt time.Time // when the last broker returned, but at most the end of its grace
	// missed holds the queues that may have a consumer at an absent broker.
	missed map[entry.QueueID]bool
	// orphans are the queues in memory that would have no consumer left, if no broker were absent.
	orphans []entry.QueueID
}

// limit returns the given time, but at most the end of the grace.
func (a *absence) limit(t time.Time) time.Time {
	if t.After(a.graceEnd) {
		return a.graceEnd
	}
	return t
}

// miss records that a queue may have a consumer at an absent broker.
func (a *absence) miss(q entry.QueueID) {
	if a.missed == nil {
		a.missed = make(map[entry.QueueID]bool)
	}
	a.missed[q] = true
}

// beginAbsenceGrace is called when the leader takes over, and when it gives a broker up.
func (g *Group) beginAbsenceGrace() { g.absence.graceEnd = g.loop.Now().Add(absenceGrace) }

// noteReturn gives the clients of a returning broker the whole x-expires of their queues to reconnect.
func (g *Group) noteReturn() { g.absence.returnedAt = g.absence.limit(g.loop.Now()) }

// missesBroker reports whether a broker may have consumers that this leader doesn't know. It takes O(brokers) time.
func (g *Group) missesBroker() bool {
	return slices.ContainsFunc(g.config.MayHaveClients(), func(broker string) bool { return !g.server.HasResumed(broker) })
}

// awaitsBroker reports whether the leader still counts on the consumers of an absent broker.
func (g *Group) awaitsBroker() bool {
	return g.loop.Now().Before(g.absence.graceEnd) && g.missesBroker()
}

// assumedUse returns the last time at which the leader has counted on the consumers of an absent broker.
func (g *Group) assumedUse(now time.Time) time.Time {
	if g.missesBroker() {
		return g.absence.limit(now)
	}
	return g.absence.returnedAt
}

// missesConsumer reports whether the leader still counts on a consumer of a queue at an absent broker.
// Meanwhile no other consumer is the queue's last one, not even one that has come after the failure.
func (g *Group) missesConsumer(q entry.QueueID) bool { return g.absence.missed[q] && g.awaitsBroker() }

// leavesOrphan reports whether a queue in memory may have a consumer at an absent broker, after its last known one has ended.
func (g *Group) leavesOrphan(q entry.QueueID) bool {
	return g.config.Node == nil && g.missesConsumer(q)
}

// endOrphans reports the queues whose consumers have not returned. Those that are auto-delete then end.
func (g *Group) endOrphans() {
	if len(g.absence.missed) == 0 || g.awaitsBroker() {
		return
	}
	for _, q := range g.absence.orphans {
		if info, there := g.state.Queue(q); there && g.dispatcher.Consumers(q) == 0 {
			g.warnOfOrphan(&info)
			g.config.Metadata.LastConsumerGone(q, func() {})
		}
	}
	g.absence.missed, g.absence.orphans = nil, nil
}

// warnOfOrphan logs an auto-delete queue that is about to end with messages.
func (g *Group) warnOfOrphan(info *queue.Info) {
	var q *topology.Queue
	g.config.Metadata.View(func(s *topology.State) { q = s.QueueByID(info.ID) })
	if messages := info.Messages + info.Delayed; q != nil && q.AutoDelete && messages > 0 {
		g.loop.Logger().Warn("an auto-delete queue ends, because its consumer has not returned with its broker",
			"vhost", q.Vhost, "queue", q.Name, "messages", messages)
	}
}
