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
	next.Spreading = true // Existing queues will be relocated until they are spread over all groups.
	for len(next.Groups) <= groups {
		next.Groups = append(next.Groups, newGroup(next, up))
	}
	return next
}

// newGroup returns the placement of one more queue group, by the rules of WithGroups.
func newGroup(m *memberlist.Members, up func(number uint64) bool) (p memberlist.Placement) {
	all := sharesOf(m)
	away := func(s *share) int { // a sort key that puts reachable brokers first
		if up(s.number) {
			return 0
		}
		return 1
	}
	var chosen []*share
	var taken []uint64
	for range min(int(m.Replicas), len(all)) {
		better := byZoneThenReplicas(m, taken)
		best := slices.MinFunc(sharesExcept(all, taken), func(a, b *share) int { return cmp.Or(cmp.Compare(away(a), away(b)), better(a, b)) })
		chosen, taken = append(chosen, best), append(taken, best.number)
	}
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

// share counts the queue groups that an active broker has a replica of, and those that have it as their preferred
// leader. A group's preferred leader is the first of its Placement.Brokers. The topology, m.Groups[0], doesn't count.
type share struct {
	number          uint64
	replicas, leads int
}

func byReplicas(a, b *share) int { return cmp.Compare(a.replicas, b.replicas) }

// sharesExcept returns the shares of all but the given brokers.
func sharesExcept(all []*share, brokers []uint64) []*share {
	return slices.DeleteFunc(slices.Clone(all), func(s *share) bool { return slices.Contains(brokers, s.number) })
}

func withoutBroker(brokers []uint64, number uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(brokers), func(other uint64) bool { return other == number })
}

// sharesOf returns the shares of the active brokers, ordered by broker number.
func sharesOf(m *memberlist.Members) (all []*share) {
	for i := range m.Brokers {
		b := &m.Brokers[i]
		if b.State != memberlist.Active {
			continue
		}
		s := &share{number: b.Number}
		for _, p := range m.Groups[1:] {
			if slices.Contains(p.Brokers, b.Number) {
				s.replicas++
			}
			if p.Brokers[0] == b.Number {
				s.leads++
			}
		}
		all = append(all, s)
	}
	return all
}

// Rebalance returns the member list after the next step toward an even spread of queue groups over the active
// brokers, or nil if there is nothing to do at present. The callback up() reports whether a broker is reachable; an
// unreachable broker gets no new replica. The callback lost() reports whether a broker has been unreachable for so
// long that a move to it should be given up.
//
// One call takes one step, the first of these that applies:
//
//  1. Add the groups that a grown cluster lacks (withDefaultGroups). This happens even during a move, because a new
//     group gives a new broker a replica without copying any data.
//  2. If a group is moving, reverse the move (shouldReverse) or wait for it. So only one group moves at a time.
//  3. Remove a leaving broker that holds no queue group any more (removeDrained).
//  4. During a planned switch of sites, follow its rules instead of the steps below (nextOfSwitch).
//  5. Take a replica from a draining broker, or correct a group's number of replicas (wantedReplicas).
//  6. Move a replica if one zone has at least two more of a group's replicas than another (withZonesSpread).
//  7. Move a replica if one broker has at least two more replicas than another (withReplicasSpread).
//  8. Change preferred leaders if one broker is preferred by at least two more groups than another
//     (withLeadersSpread, withLeadersPassedOn).
//
// A group is moving while its Placement.Before is set. For example, broker 4 takes the replica of broker 3:
//
//	                       Before    Brokers
//	at rest                          1 2 3
//	moving                 1 2 3     1 2 4
//	moving, if reversed    1 2 3     1 2 3
//	at rest, if finished             1 2 4
func Rebalance(m *memberlist.Members, up, lost func(number uint64) bool) *memberlist.Members {
	if next := withDefaultGroups(m, up); next != nil {
		return next
	}
	rebalancing := false
	for g, p := range m.Groups {
		if len(p.Before) == 0 {
			continue
		}
		rebalancing = true
		if shouldReverse(m, p, lost) {
			next := m.NextVersion()
			// Before stays set: the group counts as moving until its leader reports that raft's members match Brokers.
			next.Groups[g].Brokers = p.Before
			return next
		}
	}
	if rebalancing {
		return nil
	}
	if next := removeDrained(m, up); next != nil {
		return next
	}
	if m.IsSwitching() {
		return nextOfSwitch(m, up)
	}
	active := sharesOf(m)
	for g := 1; g < len(m.Groups); g++ {
		if brokers := wantedReplicas(m, active, m.Groups[g].Brokers, up); brokers != nil {
			return withPlacement(m, g, brokers)
		}
	}
	if len(active) == 0 {
		return nil
	}
	if next := withZonesSpread(m, active, up); next != nil {
		return next
	}
	if next := withReplicasSpread(m, active, up); next != nil {
		return next
	}
	if next := withLeadersSpread(m, active); next != nil {
		return next
	}
	return withLeadersPassedOn(m, active)
}

// withReplicasSpread moves one replica from the broker with the most replicas to the reachable broker with the
// fewest. It returns the new member list, or nil if no move helps. A move must not spread a group worse over the
// zones, which may rule out that pair of brokers. So a cluster with zones also tries the other pairs.
//
// For example, brokers with 5, 4 and 3 replicas get 4 each. Brokers with 5, 4 and 4 stay as they are, because a move
// would only swap two counts.
func withReplicasSpread(m *memberlist.Members, active []*share, up func(uint64) bool) *memberlist.Members {
	sources := slices.Clone(active)
	base.SortStable(sources, func(a, b *share) int { return byReplicas(b, a) })
	destinations := slices.DeleteFunc(slices.Clone(active), func(s *share) bool { return !up(s.number) })
	base.SortStable(destinations, byReplicas)
	for _, from := range sources {
		for _, to := range destinations {
			if from.replicas <= to.replicas+1 { // A move would not help, and the further destinations have no fewer.
				break
			}
			if g := groupToRebalance(m, from, to); g > 0 {
				return withReplicaReassigned(m, g, from, to)
			}
			if !hasZones(m) {
				return nil
			}
		}
	}
	return nil
}

// shouldReverse reports whether a rebalancing step should be reversed. That is the case if a
// destination broker is lost or draining, or if an operator has lowered the number of replicas. An
// operator can thus cancel a step that is stuck.
func shouldReverse(m *memberlist.Members, p memberlist.Placement, lost func(number uint64) bool) bool {
	addsTooMany := len(p.Brokers) > max(len(p.Before), int(m.Replicas))
	return addsTooMany || slices.ContainsFunc(p.Brokers, func(number uint64) bool {
		return !slices.Contains(p.Before, number) && (lost(number) || m.Member(number).State == memberlist.Draining)
	})
}

// PredictBalanced returns the member list as it will be after rebalancing. It treats joining brokers
// as active. It also returns the number of steps that remain, including any step in progress.
func PredictBalanced(m *memberlist.Members, up func(number uint64) bool) (balanced *memberlist.Members, steps int) {
	next := m.NextVersion()
	for i := range next.Brokers {
		if b := &next.Brokers[i]; b.State == memberlist.Joining {
			b.State = memberlist.Active
		}
	}
	neverLost := func(uint64) bool { return false }
	// Pretend that each move completes at once, and ask for the next step until there is none.
	for next != nil {
		balanced = next
		for g := range balanced.Groups {
			if len(balanced.Groups[g].Before) > 0 {
				balanced.Groups[g].Before = nil
				steps++
			}
		}
		next = Rebalance(balanced, up, neverLost)
	}
	return balanced, steps
}

// wantedReplicas returns the next placement of a group that is on the given brokers, or nil if the current placement
// stays. It makes at most one change, which involves two roles:
//
//   - The giver is the broker that should give up its replica first: an unreachable broker that leaves the cluster,
//     or else any broker that leaves, or else any that is not active.
//   - The taker is the best reachable, active broker that has no replica of the group.
//
// The first matching row decides. "Too many" and "too few" compare the group's replicas with m.Replicas.
//
//	too many, and a broker is unreachable                drop that broker
//	too many, and a giver                                drop the giver
//	a giver and a taker                                  replace the giver by the taker
//	a leaving giver; all active brokers have a replica   drop the giver, unless it has the only replica
//	too few, and a taker                                 add the taker
//	too many, and no giver                               drop the broker that worstPlaced picks
//
// So a draining broker that stays in the cluster keeps a needed replica until there is a taker.
func wantedReplicas(m *memberlist.Members, active []*share, brokers []uint64, up func(uint64) bool) []uint64 {
	isActive := func(number uint64) bool {
		return slices.ContainsFunc(active, func(s *share) bool { return s.number == number })
	}
	// giver is an index into brokers, or -1.
	giver := slices.IndexFunc(brokers, func(number uint64) bool { return m.Member(number).Leaves && !up(number) })
	if giver < 0 {
		giver = slices.IndexFunc(brokers, func(number uint64) bool { return m.Member(number).Leaves })
	}
	if giver < 0 {
		giver = slices.IndexFunc(brokers, func(number uint64) bool { return !isActive(number) })
	}
	staying := brokers
	if giver >= 0 {
		staying = withoutBroker(brokers, brokers[giver])
	} else if len(brokers) == int(m.Replicas) {
		return nil
	}
	free := sharesExcept(active, brokers) // the active brokers without a replica of the group
	taker := bestReachable(free, up, byZoneThenReplicas(m, staying))
	unreachable := slices.IndexFunc(brokers, func(number uint64) bool { return !up(number) })
	hasGiver := giver >= 0
	hasTooMany := len(brokers) > int(m.Replicas)
	wanted := slices.Clone(brokers)
	switch {
	case hasTooMany && unreachable >= 0:
		wanted = slices.Delete(wanted, unreachable, unreachable+1)
	case hasGiver && hasTooMany:
		wanted = slices.Delete(wanted, giver, giver+1)
	case hasGiver && taker != nil:
		wanted[giver] = taker.number
	case hasGiver && len(free) == 0 && len(brokers) > 1 && m.Member(brokers[giver]).Leaves:
		wanted = slices.Delete(wanted, giver, giver+1)
	case taker != nil && len(brokers) < int(m.Replicas):
		wanted = append(wanted, taker.number)
	case !hasGiver && hasTooMany:
		wanted = withoutBroker(brokers, worstPlaced(m, active, brokers).number)
	default:
		return nil
	}
	if !IsMajority(wanted, up) {
		return nil // Without a reachable majority, the new placement could not confirm anything.
	}
	return wanted
}

// worstPlaced returns the active broker that should be the first to give up its replica of a group, or nil if none
// of the group's brokers is active. It picks from the zone with the most replicas of the group, and there the
// broker with the most replicas overall. A tie goes to the later broker in the list.
func worstPlaced(m *memberlist.Members, active []*share, brokers []uint64) (worst *share) {
	compare := byZoneThenReplicas(m, brokers)
	for _, number := range brokers {
		i := slices.IndexFunc(active, func(s *share) bool { return s.number == number })
		if i >= 0 && (worst == nil || compare(active[i], worst) >= 0) {
			worst = active[i]
		}
	}
	return worst
}

// IsMajority reports whether a majority of the given brokers is reachable.
func IsMajority[T any](brokers []T, up func(T) bool) bool {
	reachable := 0
	for _, b := range brokers {
		if up(b) {
			reachable++
		}
	}
	return 2*reachable > len(brokers)
}

// removeDrained marks one leaving broker as removed, once that broker holds no queue group. It
// returns the new member list, or nil if no broker can be removed.
func removeDrained(m *memberlist.Members, up func(uint64) bool) *memberlist.Members {
	for i := range m.Brokers {
		b := &m.Brokers[i]
		hasReplica := func(p memberlist.Placement) bool { return slices.Contains(p.Brokers, b.Number) }
		if b.State != memberlist.Draining || !b.Leaves || slices.ContainsFunc(m.Groups[1:], hasReplica) {
			continue
		}
		next := m.NextVersion()
		next.Brokers[i].State = memberlist.Removed
		all := &next.Groups[0]
		all.Brokers = slices.DeleteFunc(slices.Clone(all.Brokers), func(number uint64) bool { return number == b.Number })
		// A joining broker has no vote yet.
		voters := slices.DeleteFunc(slices.Clone(all.Brokers), func(number uint64) bool { return m.Member(number).State == memberlist.Joining })
		if IsMajority(voters, up) { // The topology must keep a reachable majority without the broker.
			return next
		}
	}
	return nil
}

// bestReachable returns the share that compare puts first among the reachable brokers, or nil if there are none.
func bestReachable(of []*share, up func(uint64) bool, compare func(a, b *share) int) *share {
	reachable := slices.DeleteFunc(slices.Clone(of), func(s *share) bool { return !up(s.number) })
	if len(reachable) == 0 {
		return nil
	}
	return slices.MinFunc(reachable, compare)
}

// groupToRebalance returns a group that has a replica on the source broker and none on the destination
// broker, or 0 if there is no such group. It favors groups whose preferred leader is not the source.
// It skips groups that the move would spread worse over the zones.
func groupToRebalance(m *memberlist.Members, from, to *share) (found int) {
	for g := 1; g < len(m.Groups); g++ {
		brokers := m.Groups[g].Brokers
		if m.Groups[g].Fixed || !slices.Contains(brokers, from.number) || slices.Contains(brokers, to.number) { // Fixed means pinned.
			continue
		}
		if zoneGain(m, brokers, from.number, to.number) < 0 {
			continue
		}
		if brokers[0] != from.number {
			return g
		}
		if found == 0 {
			found = g // The source leads this group, so take it only if there is no other.
		}
	}
	return found
}

func withReplicaReassigned(m *memberlist.Members, g int, from, to *share) *memberlist.Members {
	brokers := slices.Clone(m.Groups[g].Brokers)
	brokers[slices.Index(brokers, from.number)] = to.number
	return withPlacement(m, g, brokers)
}

// withPlacement returns the member list in which a group begins to move to the given brokers.
func withPlacement(m *memberlist.Members, g int, to []uint64) *memberlist.Members {
	next := m.NextVersion()
	p := &next.Groups[g]
	p.Before, p.Brokers = p.Brokers, to
	return next
}
