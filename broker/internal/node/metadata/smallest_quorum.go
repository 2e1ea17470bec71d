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
//
// A queue counts with the smallest such quorum that it has had since this broker started. When a policy raises the
// quorum, messages that were confirmed at the former one may still be uncommitted.
type smallestQuorums struct {
	// The topology's loop owns these maps. They hold each queue that counts, and the number of queues for each use.
	uses   map[entry.QueueID]quorumUse
	counts map[quorumUse]int
	// smallest is rebuilt whenever counts changes. Any goroutine may read smallest.
	smallest atomic.Pointer[map[entry.GroupID]int]
}

type quorumUse struct {
	group  entry.GroupID
	quorum int
}

func (u *smallestQuorums) open(state *topology.State) {
	u.uses, u.counts = make(map[entry.QueueID]quorumUse), make(map[quorumUse]int)
	u.smallest.Store(new(map[entry.GroupID]int))
	u.change(state.Registry().All(), nil)
}

// change takes the queues that are new or may have another group or quorum, and those that are deleted. Called on the
// topology's loop. It costs O(1) per queue, plus O(quorums in use) if any of the queues has a numeric quorum.
func (u *smallestQuorums) change(present, deleted []*topology.Queue) {
	changed := false
	for _, q := range present {
		n := u.uses[q.ID].quorum
		if selected, err := strconv.Atoi(q.SelectedAckQuorum()); err == nil && selected > 1 && (n == 0 || selected < n) {
			n = selected
		}
		if n == 0 || q.Group >= entry.Volatile { // A group in memory has no elections.
			continue
		}
		u.forget(q.ID)
		u.uses[q.ID] = quorumUse{q.Group, n}
		u.counts[u.uses[q.ID]]++
		changed = true
	}
	for _, q := range deleted {
		changed = u.forget(q.ID) || changed
	}
	if !changed {
		return
	}
	smallest := make(map[entry.GroupID]int)
	for use := range u.counts {
		if smallest[use.group] == 0 || use.quorum < smallest[use.group] {
			smallest[use.group] = use.quorum
		}
	}
	u.smallest.Store(&smallest)
}

// forget reports whether the queue has counted.
func (u *smallestQuorums) forget(q entry.QueueID) bool {
	use, counted := u.uses[q]
	if !counted {
		return false
	}
	delete(u.uses, q)
	u.counts[use]--
	if u.counts[use] == 0 {
		delete(u.counts, use)
	}
	return true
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
