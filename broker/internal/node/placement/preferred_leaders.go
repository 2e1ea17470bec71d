package placement

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// This file holds the last steps of Rebalance, which even out how many groups each broker leads. They only reorder
// a group's brokers, of which the first is the preferred leader, and they skip pinned (Fixed) groups. Each active
// broker has a share, whose field "leads" counts the groups that prefer this broker.

// withLeadersSpread changes one group's preferred leader to spread leadership more evenly. It takes the first group
// in which another broker leads at least two groups fewer than the preferred leader, and prefers the group's least
// busy broker. It returns the new member list, or nil if there is no such group.
func withLeadersSpread(m *memberlist.Members, active []*share) *memberlist.Members {
	for g := 1; g < len(m.Groups); g++ {
		brokers := m.Groups[g].Brokers
		leads := func(number uint64) int {
			if i := slices.IndexFunc(active, func(s *share) bool { return s.number == number }); i >= 0 {
				return active[i].leads
			}
			return len(m.Groups) // higher than any real count, so that an inactive broker is not chosen
		}
		least := slices.MinFunc(brokers, func(a, b uint64) int { return cmp.Compare(leads(a), leads(b)) })
		// With a difference of one, the two brokers would only swap their counts.
		if m.Groups[g].Fixed || leads(brokers[0]) <= leads(least)+1 {
			continue
		}
		next := m.NextVersion()
		prefer(&next.Groups[g], least)
		return next
	}
	return nil
}

// prefer makes one of a group's brokers its preferred leader.
func prefer(p *memberlist.Placement, number uint64) {
	p.Brokers = slices.Insert(withoutBroker(p.Brokers, number), 0, number)
}

// withLeadersPassedOn evens out two brokers that can't pass a leadership directly, because they share no suitable
// group. It passes leaderships along a chain of brokers. The first then leads one group fewer, the last one more, and
// those in between as many as before. It returns the new member list, or nil if no such chain exists.
//
// For example, A leads two groups, B one, and C none. withLeadersSpread can't help, because C has no replica of A's
// groups. The chain A, B, C leaves each broker with one group:
//
//	group   before   after
//	1       A B      B A
//	2       A B      A B
//	3       B C      C B
func withLeadersPassedOn(m *memberlist.Members, active []*share) *memberlist.Members {
	fewest := slices.MinFunc(active, func(a, b *share) int { return cmp.Compare(a.leads, b.leads) }).leads
	for _, from := range active {
		if from.leads <= fewest+1 {
			continue
		}
		to, takes := leaderChain(m, active, from)
		if to == 0 {
			continue
		}
		next := m.NextVersion()
		// Walk the chain backwards: each broker takes its group, and that group's former leader comes next.
		for to != from.number {
			g := takes[to]
			prefer(&next.Groups[g], to)
			to = m.Groups[g].Brokers[0]
		}
		return next
	}
	return nil
}

// leaderChain searches breadth first for a broker that leads at least two groups fewer than the given one. A step of
// the search goes from a group's preferred leader to another broker of that group.
//
// "end" is the number of the broker that it has found, or 0. "takes" maps each visited broker to the group through
// which the search reached it. A broker on the chain takes over that group. In the example above, end is C, and takes
// maps B to group 1 and C to group 3.
func leaderChain(m *memberlist.Members, active []*share, from *share) (end uint64, takes map[uint64]int) {
	takes = make(map[uint64]int)
	for reached := []*share{from}; len(reached) > 0; reached = reached[1:] { // reached is the search's queue.
		giver := reached[0]
		if giver.leads+1 < from.leads {
			return giver.number, takes
		}
		for g := 1; g < len(m.Groups); g++ {
			p := &m.Groups[g]
			if p.Fixed || p.Brokers[0] != giver.number {
				continue
			}
			for _, s := range active {
				if s != from && slices.Contains(p.Brokers, s.number) && takes[s.number] == 0 { // 0 means not visited yet.
					takes[s.number] = g
					reached = append(reached, s)
				}
			}
		}
	}
	return 0, nil
}
