package queuegroup

import (
	"slices"
	"time"
)

// A leader gives up an unreachable broker within seconds, so that other consumers get its unacked messages. But a
// paused or partitioned broker may still have consumers, and they return with it. The log doesn't say which queues
// they consume from. So the leader assumes for a while that they use all its queues, which also holds
// after a change of leader, and for a queue that arrives from another group.

// absenceGrace is how long the leader counts on the consumers of an absent broker. RabbitMQ
// keeps the consumers of a silent node for up to 75 s.
const absenceGrace = 90 * time.Second

// beginAbsenceGrace is called when the leader takes over, and when it gives a broker up.
func (g *Group) beginAbsenceGrace() { g.absenceEnd = g.loop.Now().Add(absenceGrace) }

// missesBroker reports whether a broker may have consumers that this leader doesn't know. It takes O(brokers) time.
func (g *Group) missesBroker() bool {
	return slices.ContainsFunc(g.config.MayHaveClients(), func(broker string) bool { return !g.server.HasResumed(broker) })
}

// assumedUse returns the last time at which an absent broker's consumers count as present, or zero if no broker is absent.
func (g *Group) assumedUse(now time.Time) time.Time {
	switch {
	case !g.missesBroker():
		return time.Time{}
	case now.Before(g.absenceEnd):
		return now
	}
	return g.absenceEnd
}
