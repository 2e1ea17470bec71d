package leaders

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
	"github.com/mirrormq/mirrormq/replicate"
)

// Raft knows a group's voters by their ids. The elector, which chooses the next leader, knows them by their brokers'
// names, in order of preference. This file translates the first list into the second. It uses the layout, which has
// each broker's name, raft ids and state, and each group's placement: the brokers that should have a replica.
//
// Raft's voters and the placement differ while a group is rebalanced, or a broker is replaced. Raft decides which
// brokers vote, and the placement only decides their order. The one exception is a replay: see voterNames.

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
	return membershipVersion{e.Layout.Members(), e.node.MemberChanges()}
}

// tellVoters updates the raft node and the elector after a change of raft's members or of the layout. The raft node
// gets the number of replicas on which ack quorums are based, and the ids of the standbys, which it calls distant
// members. The elector gets the voters, and learns which brokers are up. It gets all brokers that don't vote as
// listeners, which it only informs of new leaders.
func (e *election) tellVoters(now time.Time, m replicate.Members) {
	layout := e.Layout
	e.votes.Store(slices.Contains(m.Voters, layout.ID()) && !e.node.ReplaysPromised())
	if replicas := layout.CountedReplicas(e.group); replicas > 0 { // It is 0 while the topology has no member list.
		e.node.SetCopies(replicas)
	}
	e.node.SetDistant(layout.DistantIDs(m))
	voters := e.voterNames(m)
	e.elector.SetListeners(slices.DeleteFunc(slices.Clone(layout.Names()), func(name string) bool { return slices.Contains(voters, name) }))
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

// voterNames returns the names of the voters, in this order:
//
//  1. The voters that the placement lists, in its order, but with the draining brokers last.
//  2. The other voters, sorted by name. A voter whose broker is removed or unknown is named by its id in hexadecimal.
//
// For example, the placement is b1, b2, b3, of which b1 is draining and b3 is still a learner. b4 has left the
// placement, but still votes. The result is b2, b1, b4.
//
// The exception is a broker that has dropped its replica, and later gets one again, as a learner. It then replays old
// entries, whose voters are outdated and may include the broker itself (ReplaysPromised is true meanwhile). During that
// replay, the result is the placement's other brokers, if there are any. If the broker used the voters from the old
// entries, it would not find the leader among them. It would then start an election and refuse the rest of the log.
func (e *election) voterNames(m replicate.Members) []string {
	layout := e.Layout
	if e.node.ReplaysPromised() {
		others := slices.DeleteFunc(slices.Clone(layout.BrokersOf(e.group)), func(name string) bool { return name == layout.Self() })
		if len(others) > 0 {
			return others
		}
	}
	idByName := make(map[string]uint64)
	var unlisted []string // the voters that the group's placement doesn't list
	preferred := slices.Clone(layout.BrokersOf(e.group))
	base.SortStable(preferred, func(a, b string) int { // A draining broker leads only as a last resort.
		aDrains, bDrains := layout.IsDraining(a), layout.IsDraining(b)
		switch {
		case aDrains == bDrains:
			return 0
		case aDrains:
			return 1
		}
		return -1
	})
	for _, id := range m.Voters {
		name := layout.Name(id)
		if name == "" || layout.WasRemoved(id) { // No broker has this name, so the voter counts as unreachable.
			name = fmt.Sprintf("%x", id)
		}
		if idByName[name] != 0 { // If a broker has two ids, the first counts.
			continue
		}
		idByName[name] = id
		if !slices.Contains(preferred, name) {
			unlisted = append(unlisted, name)
		}
	}
	slices.Sort(unlisted)
	var names []string
	for _, name := range slices.Concat(preferred, unlisted) {
		id := idByName[name]
		if id == 0 { // The placement lists the broker, but it has no vote.
			continue
		}
		if name == layout.Self() && id != layout.ID() {
			name += lostSuffix // This broker had the id before it lost its data, so the elector must not take it for itself.
		}
		names = append(names, name)
	}
	return names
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
