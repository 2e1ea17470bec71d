package cluster

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/topology"
)

// WithGroups returns the members with so many queue groups, nil if they have as many. The new ones go
// to the brokers that have the fewest copies, and are to be led by those that lead the fewest. Their logs
// begin with the raft ids in use. up says whether a broker can be reached: one that can't gets none, unless
// there are no others.
func WithGroups(m *topology.Members, groups int, up func(number uint64) bool) *topology.Members {
	if groups < len(m.Groups) {
		return nil
	}
	next := m.Changed()
	for len(next.Groups) <= groups {
		next.Groups = append(next.Groups, newGroup(next, up))
	}
	return next
}

func newGroup(m *topology.Members, up func(number uint64) bool) (p topology.Placement) {
	all := sharesOf(m)
	away := func(s *share) int {
		if up(s.number) {
			return 0
		}
		return 1
	}
	slices.SortStableFunc(all, func(a, b *share) int { return cmp.Or(cmp.Compare(away(a), away(b)), cmp.Compare(a.copies, b.copies)) })
	chosen := all[:min(int(m.Copies), len(all))]
	slices.SortStableFunc(chosen, func(a, b *share) int { return cmp.Compare(a.leads, b.leads) })
	for _, s := range chosen {
		p.Brokers = append(p.Brokers, s.number)
		p.Founders = append(p.Founders, m.Member(s.number).RaftID())
	}
	return p
}

// share is what a broker has of the queue groups.
type share struct {
	number        uint64
	copies, leads int
}

// sharesOf are those of the active brokers, in the order of their numbers.
func sharesOf(m *topology.Members) (all []*share) {
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.State != topology.Active {
			continue
		}
		s := &share{number: b.Number}
		for _, p := range m.Groups[1:] {
			if slices.Contains(p.Brokers, b.Number) {
				s.copies++
			}
			if p.Brokers[0] == b.Number {
				s.leads++
			}
		}
		all = append(all, s)
	}
	return all
}

// Rebalance returns the members after the next move of a queue group, by which all active brokers
// come to have their share: nil if they have, or while a group moves. up says whether a broker can be
// reached: none that can't gets a copy.
//
// A group moves for one of these reasons, the first first: a broker that has it is draining, unless it comes
// back and nobody else is there to take the copy; it has fewer or more copies than wanted; a broker has two
// copies more than another, or is to lead two groups more.
//
// While a group moves no other does. It turns back if the move is no longer wanted: see turnsBack.
func Rebalance(m *topology.Members, up, lost func(number uint64) bool) *topology.Members {
	moves := false
	for g, p := range m.Groups {
		if len(p.Before) == 0 {
			continue
		}
		moves = true
		if turnsBack(m, p, lost) {
			next := m.Changed()
			next.Groups[g].Brokers = p.Before
			return next
		}
	}
	if moves {
		return nil
	}
	if next := withoutLeft(m, up); next != nil {
		return next
	}
	active := sharesOf(m)
	for g := 1; g < len(m.Groups); g++ {
		if brokers := wantedCopies(m, active, m.Groups[g].Brokers, up); brokers != nil {
			return moved(m, g, brokers)
		}
	}
	if len(active) == 0 {
		return nil
	}
	byCopies := func(a, b *share) int { return cmp.Compare(a.copies, b.copies) }
	most, least := slices.MaxFunc(active, byCopies), leastOf(active, up, byCopies)
	if least != nil && most.copies > least.copies+1 {
		if g := groupToMove(m, most, least); g > 0 {
			brokers := slices.Clone(m.Groups[g].Brokers)
			brokers[slices.Index(brokers, most.number)] = least.number
			return moved(m, g, brokers)
		}
	}
	return withLeadersSpread(m, active)
}

// turnsBack reports whether a move is given up: a broker that gets a copy is lost or drained, or an operator has
// lowered the number of copies meanwhile. So an operator can end a move that doesn't finish.
func turnsBack(m *topology.Members, p topology.Placement, lost func(number uint64) bool) bool {
	return len(p.Brokers) > max(len(p.Before), int(m.Copies)) || slices.ContainsFunc(p.Brokers, func(number uint64) bool {
		return !slices.Contains(p.Before, number) && (lost(number) || m.Member(number).State == topology.Draining)
	})
}

// Ahead returns the members as they will be when all brokers have their share, those that join among them,
// and how many moves of queue groups there are until then, those under way among them.
func Ahead(m *topology.Members, up func(number uint64) bool) (then *topology.Members, moves int) {
	next := m.Changed()
	for i := range next.Brokers {
		if b := &next.Brokers[i]; b.State == topology.Joining {
			b.State = topology.Active
		}
	}
	for ; next != nil; next = Rebalance(then, up, func(uint64) bool { return false }) {
		then = next
		for g := range then.Groups {
			if len(then.Groups[g].Before) > 0 {
				then.Groups[g].Before = nil
				moves++
			}
		}
	}
	return then, moves
}

// wantedCopies are the brokers that a group has to be on which is on brokers, nil if it is on them.
func wantedCopies(m *topology.Members, active []*share, brokers []uint64, up func(uint64) bool) []uint64 {
	isActive := func(number uint64) bool {
		return slices.ContainsFunc(active, func(s *share) bool { return s.number == number })
	}
	var free []*share
	for _, s := range active {
		if !slices.Contains(brokers, s.number) {
			free = append(free, s)
		}
	}
	next := leastOf(free, up, func(a, b *share) int { return cmp.Compare(a.copies, b.copies) })
	leaving := slices.IndexFunc(brokers, func(number uint64) bool { return m.Member(number).Leaves && !up(number) })
	if leaving < 0 {
		leaving = slices.IndexFunc(brokers, func(number uint64) bool { return m.Member(number).Leaves })
	}
	if leaving < 0 {
		leaving = slices.IndexFunc(brokers, func(number uint64) bool { return !isActive(number) })
	}
	away := slices.IndexFunc(brokers, func(number uint64) bool { return !up(number) })
	wanted := slices.Clone(brokers)
	switch {
	case len(brokers) > int(m.Copies) && away >= 0:
		wanted = slices.Delete(wanted, away, away+1)
	case leaving >= 0 && len(brokers) > int(m.Copies):
		wanted = slices.Delete(wanted, leaving, leaving+1)
	case leaving >= 0 && next != nil:
		wanted[leaving] = next.number
	case leaving >= 0 && len(free) == 0 && len(brokers) > 1 && m.Member(brokers[leaving]).Leaves:
		wanted = slices.Delete(wanted, leaving, leaving+1)
	case next != nil && len(brokers) < int(m.Copies):
		wanted = append(wanted, next.number)
	case leaving < 0 && len(brokers) > int(m.Copies):
		most := 0 // Who has the most copies gives one up.
		copies := func(number uint64) int {
			return active[slices.IndexFunc(active, func(s *share) bool { return s.number == number })].copies
		}
		for i, number := range brokers {
			if copies(number) >= copies(brokers[most]) {
				most = i
			}
		}
		wanted = slices.Delete(wanted, most, most+1)
	default:
		return nil
	}
	if !isMajority(wanted, up) {
		return nil // They could confirm nothing.
	}
	return wanted
}

// isMajority reports whether most of the brokers can be reached.
func isMajority(brokers []uint64, up func(uint64) bool) bool {
	there := 0
	for _, number := range brokers {
		if up(number) {
			there++
		}
	}
	return 2*there > len(brokers)
}

// withoutLeft returns the members without a broker that was to leave and has nothing any more, nil if there
// is none.
func withoutLeft(m *topology.Members, up func(uint64) bool) *topology.Members {
	for i := range m.Brokers {
		b := &m.Brokers[i]
		hasCopy := func(p topology.Placement) bool { return slices.Contains(p.Brokers, b.Number) }
		if b.State != topology.Draining || !b.Leaves || slices.ContainsFunc(m.Groups[1:], hasCopy) {
			continue
		}
		next := m.Changed()
		next.Brokers[i].State = topology.Removed
		all := &next.Groups[0]
		all.Brokers = slices.DeleteFunc(slices.Clone(all.Brokers), func(number uint64) bool { return number == b.Number })
		// Who has yet to join has no vote.
		voters := slices.DeleteFunc(slices.Clone(all.Brokers), func(number uint64) bool { return m.Member(number).State == topology.Joining })
		if isMajority(voters, up) {
			return next
		}
	}
	return nil
}

// leastOf is the least share of a broker that is up, nil for none.
func leastOf(of []*share, up func(uint64) bool, compare func(a, b *share) int) *share {
	reachable := slices.DeleteFunc(slices.Clone(of), func(s *share) bool { return !up(s.number) })
	if len(reachable) == 0 {
		return nil
	}
	return slices.MinFunc(reachable, compare)
}

// groupToMove is a group that one broker has and another has not: one that the first is not to lead,
// if there is any.
func groupToMove(m *topology.Members, from, to *share) (found int) {
	for g := 1; g < len(m.Groups); g++ {
		brokers := m.Groups[g].Brokers
		if m.Groups[g].Fixed || !slices.Contains(brokers, from.number) || slices.Contains(brokers, to.number) {
			continue
		}
		if found == 0 || brokers[0] != from.number {
			found = g
		}
		if brokers[0] != from.number {
			break
		}
	}
	return found
}

func moved(m *topology.Members, g int, to []uint64) *topology.Members {
	next := m.Changed()
	p := &next.Groups[g]
	p.Before, p.Brokers = p.Brokers, to
	return next
}

// withLeadersSpread returns the members with a group that another broker is to lead which has it, nil
// if that makes nothing more even. It moves no copy.
func withLeadersSpread(m *topology.Members, active []*share) *topology.Members {
	for g := 1; g < len(m.Groups); g++ {
		brokers := m.Groups[g].Brokers
		leads := func(number uint64) int {
			if i := slices.IndexFunc(active, func(s *share) bool { return s.number == number }); i >= 0 {
				return active[i].leads
			}
			return len(m.Groups)
		}
		least := slices.MinFunc(brokers, func(a, b uint64) int { return cmp.Compare(leads(a), leads(b)) })
		if m.Groups[g].Fixed || leads(brokers[0]) <= leads(least)+1 {
			continue
		}
		next := m.Changed()
		order := slices.DeleteFunc(slices.Clone(brokers), func(number uint64) bool { return number == least })
		next.Groups[g].Brokers = slices.Insert(order, 0, least)
		return next
	}
	return nil
}
