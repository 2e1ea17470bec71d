package queuegroup

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A leader gives up an unreachable broker within seconds: it dismisses the broker's session, so that other consumers
// get its unacked messages. But such an "absent" broker may only be paused or partitioned, and still have consumers,
// which go on when it reconnects. Their queues must not be deleted as unused meanwhile. So for a while, called the
// grace, the leader counts on those consumers: it assumes that they still exist.
//
// The log doesn't say which queues they consume from. So during the grace, x-expires treats every queue as used.
// Auto-delete and deletions with if-unused spare only the queues that may have such a consumer (absence.missed). For
// a new leader that lacks a broker's report, that means all its queues.

// absenceGrace is how long the leader counts on the consumers of an absent broker. RabbitMQ
// keeps the consumers of a silent node for up to 75 s.
const absenceGrace = 90 * time.Second

// absence owns the leader's record of brokers that it has given up, or has not heard from in its term.
type absence struct {
	replica        *replica.Replica
	server         *gateway.Server
	metadata       Metadata
	mayHaveClients func() []string

	graceEnd  time.Time
	resumedAt time.Time // when a broker last resumed its session, but at most the end of the grace
	// missed holds the queues that may have a consumer at an absent broker.
	missed map[entry.QueueID]bool
	// orphans are the in-memory queues that have lost their last known consumer, but may have one at an absent
	// broker. Queues on disk need no such list, because autoDelete has timers for them.
	orphans []entry.QueueID
	// unreported holds the end of the grace for each queue that has moved here without the report of some broker.
	unreported map[entry.QueueID]time.Time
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

// beginGrace is called when this broker becomes the leader, and when it gives a broker up.
func (a *absence) beginGrace() { a.graceEnd = a.replica.Loop.Now().Add(absenceGrace) }

// noteResumed is called when a broker has resumed its session. The broker's clients may have lost their connections
// during its absence, and need time to reconnect. So within the grace, the resumption counts as a use of all queues,
// which restarts their x-expires.
func (a *absence) noteResumed() { a.resumedAt = a.limit(a.replica.Loop.Now()) }

// missesBroker reports whether a broker may have consumers that this leader doesn't know. It takes O(brokers) time.
func (a *absence) missesBroker() bool {
	return slices.ContainsFunc(a.mayHaveClients(), func(broker string) bool { return !a.server.HasResumed(broker) })
}

// awaitsBroker reports whether the leader still counts on the consumers of an absent broker.
func (a *absence) awaitsBroker() bool {
	return a.replica.Loop.Now().Before(a.graceEnd) && a.missesBroker()
}

// assumedUse returns, for x-expires, the last time at which every queue counts as used. While a broker is absent,
// that is the present, but at most the end of the grace. Otherwise it is the last resumption: see noteResumed.
func (a *absence) assumedUse(now time.Time) time.Time {
	if a.missesBroker() {
		return a.limit(now)
	}
	return a.resumedAt
}

// missesConsumer reports whether the leader still counts on a consumer of a queue at an absent broker. While it
// does, the end of another consumer doesn't trigger auto-delete, even if that consumer attached after the broker was
// lost.
func (a *absence) missesConsumer(q entry.QueueID) bool {
	return (a.missed[q] && a.awaitsBroker()) || a.lacksReport(q)
}

// missReport records that a queue has moved here, and that a broker has not reported its consumers in time.
func (a *absence) missReport(q entry.QueueID) {
	now := a.replica.Loop.Now()
	maps.DeleteFunc(a.unreported, func(_ entry.QueueID, end time.Time) bool { return end.Before(now) })
	base.Put(&a.unreported, q, now.Add(absenceGrace))
}

// lacksReport reports whether the leader still counts on consumers that a queue has had in its former group.
func (a *absence) lacksReport(q entry.QueueID) bool {
	end, listed := a.unreported[q]
	return listed && a.replica.Loop.Now().Before(end)
}

// leavesOrphan reports whether a queue in memory may have a consumer at an absent broker, after its last known one
// has ended.
func (a *absence) leavesOrphan(q entry.QueueID) bool {
	return a.replica.InMemory && a.missesConsumer(q)
}

// addOrphan records a queue for which leavesOrphan is true. endOrphans decides later whether the queue is deleted.
func (a *absence) addOrphan(q entry.QueueID) { a.orphans = append(a.orphans, q) }

// nextCheck returns when endOrphans must run, if there are orphans.
func (a *absence) nextCheck() (at time.Time, any bool) { return a.graceEnd, len(a.orphans) > 0 }

// endOrphans acts once all brokers are back or the grace is over. It passes each orphan that still has no consumer
// to Metadata.LastConsumerGone, which deletes the queue if it is auto-delete.
func (a *absence) endOrphans() {
	// Test a.missed rather than a.orphans, because the map must be cleared even if there are no orphans. Each orphan
	// is in the map too.
	if len(a.missed) == 0 || a.awaitsBroker() {
		return
	}
	for _, q := range a.orphans {
		if info, there := a.replica.State.Queue(q); there && a.replica.Dispatcher.Consumers(q) == 0 {
			a.warnOfOrphan(&info)
			a.metadata.LastConsumerGone(q, func() {})
		}
	}
	a.missed, a.orphans = nil, nil
}

// warnOfOrphan logs an auto-delete queue that is about to end with messages.
func (a *absence) warnOfOrphan(info *queue.Info) {
	var q *topology.Queue
	a.replica.Topology.View(func(s *topology.State) { q = s.QueueByID(info.ID) })
	if messages := info.Messages + info.Delayed; q != nil && q.AutoDelete && messages > 0 {
		a.replica.Loop.Logger().Warn("an auto-delete queue ends, because its consumer has not returned with its broker",
			"vhost", q.Vhost, "queue", q.Name, "messages", messages)
	}
}
