package placement

import (
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// In a planned switch of sites, the standbys and the active brokers exchange their roles. The switch is a series of
// ordinary changes of raft's members, so it loses nothing:
//
//  1. BeginSwitch marks all brokers (Member.Switches).
//  2. Each standby applies its logs to their ends from now on, not just up to a cut, and joins the active brokers
//     (WithStandbyJoining). That clears its mark, so only the brokers of the former site stay marked.
//  3. Once all former standbys vote in the topology, the marked brokers drain. All groups move at once, because
//     the new brokers have the replicas already. A broker that loses its vote stays a learner.
//  4. The marked brokers become standbys, lose their vote in the topology, and restart in that role.

// BeginSwitch returns the member list with which a switch begins, or nil if one is under way.
func BeginSwitch(m *memberlist.Members) (*memberlist.Members, error) {
	if m.IsSwitching() {
		return nil, nil
	}
	if slices.ContainsFunc(m.Groups, func(p memberlist.Placement) bool { return len(p.Before) > 0 }) {
		return nil, errors.New("replicas are moving between brokers: try again when they have arrived")
	}
	next, hasStandby := m.NextVersion(), false
	for i := range next.Brokers {
		b := &next.Brokers[i]
		if b.State == memberlist.Joining || b.State == memberlist.Draining {
			return nil, fmt.Errorf("%s is %s: let that end first, or undo it", b.Name, b.State)
		}
		b.Switches = b.State != memberlist.Removed
		hasStandby = hasStandby || b.State == memberlist.Standby
	}
	if !hasStandby {
		return nil, errors.New("the cluster has no standby: start one with mirrormq serve --standby --join")
	}
	return next, nil
}

// WithStandbyJoining returns the member list in which a marked standby joins the active brokers, or nil if the named
// broker is no marked standby.
func WithStandbyJoining(m *memberlist.Members, name string) *memberlist.Members {
	next := m.NextVersion()
	b := next.Named(name)
	if b == nil || b.State != memberlist.Standby || !b.Switches {
		return nil
	}
	b.State, b.Switches = memberlist.Joining, false
	all := &next.Groups[0]
	all.Brokers = append(slices.Clone(all.Brokers), b.Number)
	return next
}

// nextOfSwitch moves the groups to the new site. If they have moved already, it makes the former site's brokers
// standbys. It returns the new member list, or nil while the new site is not ready.
// REQUIRES: no group is being rebalanced.
func nextOfSwitch(m *memberlist.Members, up func(number uint64) bool) *memberlist.Members {
	next := m.NextVersion()
	var former []*memberlist.Member // the brokers of the former site
	for i := range next.Brokers {
		switch b := &next.Brokers[i]; {
		case b.State == memberlist.Joining, b.State == memberlist.Standby && b.Switches: // A standby has yet to join.
			return nil
		case b.Serves() && b.Switches: // Serves means neither removed nor a standby.
			b.State = memberlist.Draining
			former = append(former, b)
		case b.State == memberlist.Active && !up(b.Number): // A broker of the new site is unreachable.
			return nil
		}
	}
	if len(sharesOf(next)) == 0 { // No broker would be active: an operator has removed the new site. Call the switch off.
		endSwitch(former, memberlist.Active)
		return next
	}
	if placeAtNewSite(next, up) {
		return next
	}
	endSwitch(former, memberlist.Standby)
	all := &next.Groups[0]
	all.Brokers = slices.DeleteFunc(slices.Clone(all.Brokers), func(number uint64) bool { return !next.Member(number).Serves() })
	return next
}

// placeAtNewSite assigns each queue group that still has a marked broker to the new site, as if the group were new,
// and unpins it. It reports whether there was such a group.
func placeAtNewSite(m *memberlist.Members, up func(number uint64) bool) (moves bool) {
	isMarked := func(number uint64) bool { return m.Member(number).Switches }
	for g := 1; g < len(m.Groups); g++ {
		if p := &m.Groups[g]; slices.ContainsFunc(p.Brokers, isMarked) {
			target := slices.DeleteFunc(newGroup(m, up).Brokers, isMarked) // newGroup may fill up with draining brokers.
			p.Before, p.Brokers = p.Brokers, target
			p.Fixed = false
			moves = true
		}
	}
	return moves
}

// endSwitch clears the marks of the former site's brokers, and gives them the new state. A broker that is leaving
// the cluster keeps draining.
func endSwitch(former []*memberlist.Member, state memberlist.MemberState) {
	for _, b := range former {
		b.Switches = false
		if !b.Leaves {
			b.State = state
		}
	}
}
