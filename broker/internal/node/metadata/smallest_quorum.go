package metadata

import (
	"strconv"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// smallestQuorums tracks, per group, the smallest numeric ack quorum above 1 that any queue uses.
// If that quorum is below the majority, an election must compare the log positions of more than a
// majority of the replicas (see package elect). For example, with 5 replicas and a quorum of 2, only a comparison
// of 4 logs is sure to find each confirmed message. A quorum of 1 doesn't count, because it promises nothing once
// the leader is lost.
type smallestQuorums struct {
	// counts holds the number of queues by group and ack quorum. The topology's loop owns this map.
	counts map[entry.GroupID]map[int]int
	// smallest is rebuilt whenever counts changes. Any goroutine may read smallest.
	smallest atomic.Pointer[map[entry.GroupID]int]
}

func (u *smallestQuorums) open(state *topology.State) {
	u.counts = make(map[entry.GroupID]map[int]int)
	u.smallest.Store(new(map[entry.GroupID]int))
	u.change(state.Registry().All(), nil)
}

// change accounts for added and deleted queues. Called on the topology's loop. It costs O(1) per
// queue, plus O(quorums in use) if any of the queues has a numeric quorum.
func (u *smallestQuorums) change(added, deleted []*topology.Queue) {
	changed := false
	count := func(q *topology.Queue, by int) {
		n, err := strconv.Atoi(q.AckQuorum)
		// Skip a quorum that is no number above 1, and a queue in memory, whose group has no elections.
		if err != nil || n <= 1 || q.Group >= entry.Volatile {
			return
		}
		if u.counts[q.Group] == nil {
			u.counts[q.Group] = make(map[int]int)
		}
		u.counts[q.Group][n] += by
		if u.counts[q.Group][n] <= 0 {
			delete(u.counts[q.Group], n)
		}
		changed = true
	}
	for _, q := range added {
		count(q, 1)
	}
	for _, q := range deleted {
		count(q, -1)
	}
	if !changed {
		return
	}
	smallest := make(map[entry.GroupID]int)
	for g, numbers := range u.counts {
		for n := range numbers {
			if smallest[g] == 0 || n < smallest[g] {
				smallest[g] = n
			}
		}
	}
	u.smallest.Store(&smallest)
}

// of returns the smallest numeric quorum in use in a group, or 0.
func (u *smallestQuorums) of(g entry.GroupID) int { return (*u.smallest.Load())[g] }

// SmallestQuorum returns the smallest numeric ack quorum above 1 in use in a group, or 0 if there
// is none. The result may be a majority or more; such a quorum does not affect elections. Until the
// local topology has caught up (for example after a restart of all brokers), the result is the worst
// case, 2, and assumed is true. The method must be cheap, because a group's loop calls it in every round.
func (m *Store) SmallestQuorum(g entry.GroupID) (n int, assumed bool) {
	switch {
	case g == entry.Topology:
		return 0, false // Changes of the topology are always confirmed by a majority.
	case !m.replica.caughtUp.Load():
		return 2, true
	}
	n = m.replica.quorums.of(g)
	// The default quorum counts too, because it applies to every queue that sets none.
	if byDefault := int(m.AckQuorums().Default()); byDefault > 1 && (n == 0 || byDefault < n) {
		n = byDefault
	}
	return n, false
}

// AckQuorums returns the rules for interpreting ack quorums in this cluster.
func (m *Store) AckQuorums() queueargs.AckQuorums {
	return queueargs.NewAckQuorums(m.Layout.PresentReplicas(), m.AckQuorum)
}
