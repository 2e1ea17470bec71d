package placement

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// WithGroups adds queue groups to the member list until it has the given number. It returns the new
// list, or nil if there are enough groups already. A new group is spread over the zones, and goes to the
// brokers with the fewest replicas. Among those brokers, the one that leads the fewest groups becomes
// the preferred leader.
//
// The group's first voters (Placement.Founders) are its brokers, under their current raft ids. The callback reports
// whether a broker is reachable. An unreachable broker gets a replica only if there are too few reachable ones, and
// a draining broker only if there are still too few.
func WithGroups(m *memberlist.Members, groups int, up func(number uint64) bool) *memberlist.Members {
	if groups < len(m.Groups) { // m.Groups also has the topology.
		return nil
	}
	next := m.NextVersion()
	for len(next.Groups) <= groups {
		next.Groups = append(next.Groups, newGroup(next, up))
	}
	return next
}

// newGroup returns the placement of one more queue group, by the rules of WithGroups.
func newGroup(m *memberlist.Members, up func(number uint64) bool) (p memberlist.Placement) {
	chosen := chooseActive(m, up)
	base.SortStable(chosen, func(a, b *share) int { return cmp.Compare(a.leads, b.leads) })
	for _, s := range chosen {
		p.Brokers = append(p.Brokers, s.number)
	}
	// Fill up with draining brokers that stay in the cluster. With too few replicas, the group might not survive
	// the loss of one disk.
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.State == memberlist.Draining && !b.Leaves && len(p.Brokers) < int(m.Replicas) {
			p.Brokers = append(p.Brokers, b.Number)
		}
	}
	for _, number := range p.Brokers {
		p.Founders = append(p.Founders, m.Member(number).RaftID())
	}
	return p
}

// chooseActive picks up to m.Replicas active brokers for a new group, the reachable ones first.
func chooseActive(m *memberlist.Members, up func(number uint64) bool) (chosen []*share) {
	active := sharesOf(m)
	var taken []uint64
	for range min(int(m.Replicas), len(active)) {
		free, compare := sharesExcept(active, taken), byZoneThenReplicas(m, taken)
		best := bestReachable(free, up, compare)
		if best == nil {
			best = slices.MinFunc(free, compare)
		}
		chosen, taken = append(chosen, best), append(taken, best.number)
	}
	return chosen
}
