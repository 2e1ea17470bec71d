package membership

import (
	"cmp"
	"context"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lifecycle"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// An in-memory queue exists on one broker only. If that broker is gone, the queue must be deleted from the
// topology, or requests for it would wait forever. But an unreachable broker may be back in a moment, with its
// queues. So each queue gets one of these grace periods. Config.MemoryQueueGrace replaces all three.
const (
	// silenceGrace outlasts a silence of a minute, and the time that the broker then needs to reconnect.
	silenceGrace = time.Minute + 5*time.Second
	// temporaryGrace is for the queues that end with their clients, such as exclusive ones. A partitioned broker has sent
	// its clients away by then, even if it has needed 2 s more than the others to notice the partition.
	temporaryGrace = lifecycle.PartitionTimeout + 2*time.Second
	// crashGrace applies if the broker's process has ended: see portWatch. It has also ended if an empty broker runs
	// in its place.
	crashGrace = 2 * time.Second
)

const (
	// maxGraceStep is the most that the time between two checks adds to the grace period. A longer gap
	// means that this process was paused or starved, so the other broker had no chance to reconnect.
	maxGraceStep = 4 * raftgroup.TickInterval
	// deleteTimeout is how long the topology's leader waits for the deletion of the queues before it checks whether
	// the broker is back.
	deleteTimeout = time.Second
	// forGood is the absence of a broker that has announced its stop, or was removed. It exceeds each grace period.
	forGood = time.Duration(math.MaxInt64)
)

// DeleteMemoryQueues deletes the in-memory queues of an unreachable broker, and ends the pending
// requests for those queues. If the broker comes back first, the method returns without deleting, so
// a broker that was briefly partitioned keeps its queues.
//
// Each queue ends after its grace period, or at once if the broker has announced its stop. If the broker has crashed
// and is back within the grace period, it deletes its former queues itself.
//
// Only the topology's leader deletes the queues, because any other broker may merely have lost its own route to the
// unreachable broker. Nothing is deleted while any broker can still reach the queues' broker. Nor is a deletion
// proposed while the topology has no majority. It could commit only after missing brokers had returned, and might then
// delete the intact queues of one of them.
//
// A removed broker never comes back, so its queues end at once. A new broker may have taken its name, but has
// another group for its in-memory queues. So the argument group tells the two apart.
func (m *Member) DeleteMemoryQueues(name string, group entry.GroupID) {
	port := m.watchPort(name, group)
	defer port.stop()
	var waited grace
	var deleted expiry // the last deletion that has succeeded
	for {
		// The deletion takes effect only in this raft term. Read the term before the checks below, so that their
		// results can't be older than the term.
		term := m.Metadata.LeadingTerm() // 0 unless this broker leads
		absence := forGood
		if slices.Contains(m.Layout.Names(), name) && m.Layout.VolatileGroup(name) == group {
			if m.Cluster.Peers.Trusted(name) { // The broker is reachable again.
				return
			}
			absence = m.absenceOf(name, &waited)
		}
		due := m.expiryAfter(absence, port.isClosed() || m.Cluster.Peers.IsWiped(name))
		due.term, due.queues = term, m.Metadata.MemoryQueues.Count(group)
		switch {
		case absence < m.graceOr(crashGrace): // Keep waiting.
		case m.Metadata.MemoryQueues.GiveUpIfEmpty(group):
			return
		case term != 0 && due != deleted && m.deleteExpired(group, due) == nil: // The loop retries after an error.
			deleted = due
		}
		if base.Sleep(m.Life.Context(), raftgroup.TickInterval) != nil {
			return
		}
	}
}

// expiry describes a deletion of a group's queues. An equal one is not repeated, because each looks at all queues.
type expiry struct {
	ofTemporary, ofAll bool
	term               uint64
	queues             int // in the group, before the deletion
}

// expiryAfter returns which queues have outlasted their grace periods.
func (m *Member) expiryAfter(absence time.Duration, hasEnded bool) expiry {
	return expiry{
		ofTemporary: absence >= m.graceOr(temporaryGrace),
		ofAll:       absence >= m.graceOr(silenceGrace) || (hasEnded && absence >= m.graceOr(crashGrace)),
	}
}

func (m *Member) graceOr(usual time.Duration) time.Duration { return cmp.Or(m.MemoryQueueGrace, usual) }

func (m *Member) deleteExpired(group entry.GroupID, e expiry) error {
	ctx, cancel := context.WithTimeout(m.Life.Context(), deleteTimeout)
	defer cancel()
	isLost := func(q *topology.Queue) bool { return e.ofAll || (e.ofTemporary && q.IsTemporary()) }
	return m.Metadata.MemoryQueues.DeleteLostQueues(ctx, group, e.term, isLost)
}

// WatchReturned is called when a broker that counted as gone has declared a new in-memory queue. That broker is
// back, but may be lost again before this broker ever reaches it. So WatchReturned runs DeleteMemoryQueues again.
// It first waits a grace period, because a stop that the broker announced before its return would otherwise
// end the new queues at once.
func (m *Member) WatchReturned(name string, group entry.GroupID) {
	if base.Sleep(m.Life.Context(), m.graceOr(crashGrace)) == nil {
		m.DeleteMemoryQueues(name, group)
	}
}

// absenceOf returns how much of its grace periods an unreachable broker has used up.
func (m *Member) absenceOf(name string, waited *grace) time.Duration {
	if m.Cluster.Elections.LacksMajority(entry.Topology) || m.Cluster.Routes.Lives(name) {
		*waited = grace{} // The broker may reconnect just after the majority is back, so begin again.
		return 0
	}
	since, announced := m.Cluster.Overview.Outage(name)
	if announced {
		return forGood
	}
	return waited.watch(time.Now(), since)
}

// grace measures for how long this broker has watched one outage of another broker.
type grace struct {
	outage  time.Time // when the outage began
	checked time.Time // the time of the last check; zero before the first
	watched time.Duration
}

// watch records a check, and returns for how long the outage has been watched. A broker
// that was back between two checks has a new outage, which gets a new grace period.
func (g *grace) watch(now, outage time.Time) time.Duration {
	if g.checked.IsZero() || !outage.Equal(g.outage) {
		*g = grace{outage: outage, checked: now}
	}
	g.watched += min(now.Sub(g.checked), maxGraceStep)
	g.checked = now
	return g.watched
}
