package leaders

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// Raft knows a group's voters by their ids. The elector, which chooses the next leader, knows them by their brokers'
// names, in order of preference. This file translates the first list into the second. It uses the layout, which has
// each broker's name, raft ids and state, and each group's placement: the brokers that should have a replica.
//
// Raft's voters and the placement differ while a group is rebalanced, or a broker is replaced. Raft decides which
// brokers vote, and the placement only decides their order.

// lostSuffix is used after this broker has lost its data and taken a new raft id. Until the old id is removed, raft
// still counts it as a voter, although it will never vote again. The elector gets the old id as this broker's name
// plus this suffix, and so doesn't take that voter for itself.
const lostSuffix = " (lost)"

// updateVoters passes raft's current voters to the elector. It is called at each tick, and also in
// the loop round in which the members change. The update must not wait for the next tick: with an
// ack quorum below the majority, an election among outdated voters might compare too few logs.
func (e *election) updateVoters(now time.Time) {
	if e.group == entry.Topology {
		e.OnTopologyMembers(e.node.Members())
	}
	// e.told is the version that the elector last got. A replica without a vote repeats the update each time: it
	// may be replaying old entries (see voterNames), and the version doesn't change when that replay ends.
	if at := e.membershipVersion(); at != e.told || !e.votes.Load() {
		e.told = at
		e.tellVoters(now, e.node.Members())
		e.Peers.NoteChange()
	}
}

// membershipVersion identifies a version of the layout and a version of raft's membership. Together,
// the layout and the membership determine the members and their names.
type membershipVersion struct {
	layout  *memberlist.Members
	changes int
}

func (e *election) membershipVersion() membershipVersion {
	return membershipVersion{e.Layout.Members(), e.node.MemberChanges().Count()}
}

// tellVoters updates the raft node and the elector after a change of raft's members or of the layout.
func (e *election) tellVoters(now time.Time, m replicate.Members) {
	layout := e.Layout
	e.votes.Store(slices.Contains(m.Voters, layout.ID()) && !e.node.ReplaysPromised())
	e.tellCopies()
	e.node.Distant().Set(layout.DistantIDs(m)) // the standbys
	voters := e.voterNames(m)
	e.elector.SetListeners(except(layout.Names(), voters...)) // The elector only informs these of new leaders.
	if !slices.Equal(voters, e.voters) {
		e.setVoters(voters)
		if err := e.elector.SetVoters(now, voters); err != nil {
			e.Logger.Error("the elector refused the group's new voters", "group", e.group, "voters", voters, "err", err)
		}
	}
	for _, name := range e.Peers.LivingOthers() {
		e.elector.PeerUp(now, name) // The elector takes each voter for down until it is told otherwise.
	}
}

// tellCopies gives the raft node the number of replicas on which ack quorums are based.
func (e *election) tellCopies() {
	if replicas := e.Layout.CountedReplicas(e.group); replicas > 0 { // It is 0 while the topology has no member list.
		e.node.SetCopies(replicas)
	}
}

// voterNames returns the names that the elector takes for the group's voters.
//
// A broker that has dropped its replica may get one again, as a learner. It then replays old entries, whose voters are
// outdated and may include the broker itself. With those voters, it would not find the leader, would start an election,
// and would refuse the rest of the log. So during that replay, the placement's other brokers count as the voters.
func (e *election) voterNames(m replicate.Members) []string {
	if e.node.ReplaysPromised() {
		if others := except(e.Layout.BrokersOf(e.group), e.Layout.Self()); len(others) > 0 {
			return others
		}
	}
	return e.votersByPreference(m)
}

// votersByPreference returns the names of raft's voters: first those that the placement lists, and then the others,
// sorted by name.
//
// For example, the placement is b1, b2, b3, of which b1 is draining and b3 is still a learner. b4 has left the
// placement, but still votes. The result is b2, b1, b4.
func (e *election) votersByPreference(m replicate.Members) (names []string) {
	placed := e.placedByPreference()
	ids := e.voterIDs(m)
	unplaced := except(slices.Sorted(maps.Keys(ids)), placed...)
	for _, name := range slices.Concat(placed, unplaced) {
		id, votes := ids[name]
		if !votes {
			continue
		}
		if name == e.Layout.Self() && id != e.Layout.ID() {
			name += lostSuffix
		}
		names = append(names, name)
	}
	return names
}

// placedByPreference returns the placement's brokers in its order, but with the draining ones last. Those lead only
// as a last resort.
func (e *election) placedByPreference() []string {
	var staying, draining []string
	for _, name := range e.Layout.BrokersOf(e.group) {
		if e.Layout.IsDraining(name) {
			draining = append(draining, name)
		} else {
			staying = append(staying, name)
		}
	}
	return append(staying, draining...)
}

// voterIDs returns the voters' raft ids by name. If a broker has two ids, the first counts. A voter whose broker is
// removed or unknown is named by its id in hexadecimal. No broker has that name, so the voter counts as unreachable.
func (e *election) voterIDs(m replicate.Members) map[string]uint64 {
	ids := make(map[string]uint64)
	for _, id := range m.Voters {
		name := e.Layout.Name(id)
		if name == "" || e.Layout.WasRemoved(id) {
			name = fmt.Sprintf("%x", id)
		}
		if ids[name] == 0 {
			ids[name] = id
		}
	}
	return ids
}

// except returns a copy of names without the omitted ones.
func except(names []string, omitted ...string) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return slices.Contains(omitted, name) })
}

// voterID returns the raft id of the named voter, or 0.
func (e *election) voterID(name string) uint64 {
	for _, id := range e.node.Members().Voters {
		if e.Layout.Name(id) == name {
			return id
		}
	}
	return 0
}
