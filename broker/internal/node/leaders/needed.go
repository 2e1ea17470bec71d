package leaders

import (
	"slices"

	"github.com/mirrormq/mirrormq/replicate"
)

// Needed returns the raft ids of the members that must keep running so that this group stays
// available. Draining brokers don't count as up to date, because an operator may stop them at any
// moment. Needed is called on the group's loop, while this broker leads the group.
func (e *election) Needed() []uint64 {
	last, layout := e.node.Status().Last.Index, e.Layout
	upToDate := []uint64{layout.ID()}
	for _, m := range e.node.Mirrors(nil) {
		if !m.Learner && hasNearlyAll(m, last) {
			upToDate = append(upToDate, m.ID)
		}
	}
	upToDate = slices.DeleteFunc(upToDate, func(id uint64) bool { return layout.IsDraining(layout.Name(id)) })
	return neededOf(layout.ID(), e.node.Members().Voters, upToDate)
}

// hasNearlyAll reports whether a mirror is reachable and at most maxLearnerLag entries behind the
// given index.
func hasNearlyAll(m replicate.Mirror, last uint64) bool {
	return m.Heard && !m.NeedsSnapshot && m.Match+maxLearnerLag >= last
}

// neededOf returns the leader and every voter whose loss would leave no up-to-date majority.
func neededOf(leader uint64, voters, upToDate []uint64) (needed []uint64) {
	for _, id := range voters {
		left := len(upToDate)
		if slices.Contains(upToDate, id) {
			left--
		}
		if id == leader || 2*left <= len(voters) {
			needed = append(needed, id)
		}
	}
	return needed
}
