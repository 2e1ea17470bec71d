package placement

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// A zone is a set of brokers that may fail together. Each broker writes its own zone into the member list,
// and Rebalance then spreads the replicas. The founders' first placement ignores zones, because every founder
// must compute it without the others.

// WithZone returns the member list in which the broker with the given raft id has the given zone, or
// nil if nothing changes. It returns ErrNoMember for an unknown id.
func WithZone(m *memberlist.Members, id uint64, zone string) (*memberlist.Members, error) {
	next := m.NextVersion()
	b := next.OwnerOf(id)
	switch {
	case b == nil:
		return nil, ErrNoMember
	case b.Zone == zone:
		return nil, nil
	}
	b.Zone = zone
	return next, nil
}

// hasZones reports whether any current broker has a zone.
func hasZones(m *memberlist.Members) bool {
	return slices.ContainsFunc(m.Brokers, func(b memberlist.Member) bool { return b.Zone != "" && b.Serves() })
}

const (
	// sharedZoneCost is the cost of each other replica in a broker's zone.
	sharedZoneCost = 2
	// unknownZoneCost is the cost of a broker without a zone. Such a broker may be about to announce any zone, so
	// it is worse than a broker in an unused zone, and better than one in a used zone.
	unknownZoneCost = 1
)

// zoneCost rates a broker as the place for a replica of a group whose other replicas are on the given brokers.
// Lower is better. All brokers cost the same in a cluster without zones.
func zoneCost(m *memberlist.Members, brokers []uint64, number uint64) (cost int) {
	zone := m.Member(number).Zone
	if zone == "" {
		return unknownZoneCost
	}
	for _, other := range brokers {
		if other != number && m.Member(other).Zone == zone {
			cost += sharedZoneCost
		}
	}
	return cost
}

// zoneGain returns how much a group's cost falls if one of its replicas moves. Rebalance moves a replica for the
// sake of zones only if the gain is positive, and to even out the brokers' replica counts only if the gain is not
// negative. So the two kinds of moves never undo each other.
func zoneGain(m *memberlist.Members, brokers []uint64, from, to uint64) int {
	return zoneCost(m, brokers, from) - zoneCost(m, withoutBroker(brokers, from), to)
}

// byZoneThenReplicas returns a comparison of candidates for a group's next replica, given the brokers that hold the
// group's other replicas. The lower zoneCost comes first, and then the candidate with fewer replicas.
func byZoneThenReplicas(m *memberlist.Members, brokers []uint64) func(a, b *share) int {
	return func(a, b *share) int {
		return cmp.Or(cmp.Compare(zoneCost(m, brokers, a.number), zoneCost(m, brokers, b.number)), byReplicas(a, b))
	}
}

// withZonesSpread moves one replica of a group to a zone that holds at least two fewer of that group's replicas. It
// returns the new member list, or nil if there is no such step. It skips pinned groups, and groups with an
// unreachable broker: a step that can't finish would hold up all others.
func withZonesSpread(m *memberlist.Members, active []*share, up func(uint64) bool) *memberlist.Members {
	for g := 1; g < len(m.Groups); g++ {
		brokers := m.Groups[g].Brokers
		// Pick a broker from the zone with the most replicas of the group. Skip the group if no zone has two.
		from := worstPlaced(m, active, brokers)
		if from == nil || zoneCost(m, brokers, from.number) < sharedZoneCost {
			continue
		}
		if m.Groups[g].Fixed || slices.ContainsFunc(brokers, func(number uint64) bool { return !up(number) }) {
			continue
		}
		// Pick the best of the reachable brokers that have no replica of the group.
		to := bestReachable(sharesExcept(active, brokers), up, byZoneThenReplicas(m, withoutBroker(brokers, from.number)))
		if to != nil && zoneGain(m, brokers, from.number, to.number) >= sharedZoneCost {
			return withReplicaReassigned(m, g, from, to)
		}
	}
	return nil
}

// ZoneRisks returns the zones whose loss would leave a group without a majority, ordered by name. It goes by
// the placement, not by which brokers run. A group that is being rebalanced must be safe in both its old and
// its new placement. A single broker has nothing to spread, and gets no warning.
func ZoneRisks(m *memberlist.Members) (risks []apitypes.ZoneRisk) {
	if m == nil || !hasZones(m) || len(m.Groups[0].Brokers) == 1 {
		return nil
	}
	stopped := make(map[string][]uint32) // by zone: the groups that its loss would stop
	for g, p := range m.Groups {
		zones := append(vitalZones(m, p.Brokers), vitalZones(m, p.Before)...)
		slices.Sort(zones)
		for _, zone := range slices.Compact(zones) {
			stopped[zone] = append(stopped[zone], uint32(g))
		}
	}
	for zone, groups := range base.InKeyOrder(stopped) {
		risks = append(risks, apitypes.ZoneRisk{Zone: zone, Groups: groups})
	}
	return risks
}

// vitalZones returns the zones that have at least half of the given brokers' votes, in any order.
func vitalZones(m *memberlist.Members, brokers []uint64) (zones []string) {
	votes, total := make(map[string]int), 0
	for _, number := range brokers {
		if b := m.Member(number); b.State != memberlist.Joining { // A joining broker has no vote yet.
			votes[b.Zone]++
			total++
		}
	}
	for zone, n := range votes {
		if zone != "" && 2*n >= total {
			zones = append(zones, zone)
		}
	}
	return zones
}
