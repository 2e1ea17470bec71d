package leaders

import (
	"maps"
	"slices"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/replicate"
)

// The topology's member list says which brokers should have a replica of a group: the "wanted" members. The group's
// leader changes raft's members to match, one member at a time. The order of the changes matters, because a member
// that is removed too early may take the majority with it. nextChange has the rules. A learner is a member that gets
// the log, but doesn't vote.
//
// In the first example, a rebalancing moves c's replica to d. In the second, c has lost its data, and is back under
// the new raft id c2. Such a broker is called a replacement. Its old id will never vote again, so that id goes first.
//
//	change      voters    learners        change       voters   learners
//	            a b c                                  a b c
//	add d       a b c     d               remove c     a b
//	promote d   a b c d                   add c2       a b      c2
//	remove c    a b d                     promote c2   a b c2

const (
	// maxLearnerLag is how many entries a learner may lack when it becomes a voter.
	maxLearnerLag = 128
	// proposalTimeout is how long to wait before proposing a membership change again: raft may have
	// dropped the proposal.
	proposalTimeout = time.Second
	// lostSuffix is used after this broker has lost its data and taken a new raft id. Until the old id is removed, raft
	// still counts it as a voter, although it will never vote again. The elector knows voters by name, so it gets the
	// old id as this broker's name plus this suffix, and doesn't take that voter for itself.
	lostSuffix = " (lost)"
)

// proposedChange records a proposed membership change.
type proposedChange struct {
	at     time.Time
	before replicate.Members
}

// proposeChange is called at each tick. If this broker leads, it takes the next step toward the wanted members:
//
//  1. It does nothing if neither the member list nor raft's members have changed since they last matched
//     (e.stableAt). A replacement may need a change all the same, so replacements are checked separately.
//  2. It does nothing while its last proposal may still take effect.
//  3. If this broker is draining, it tries to pass the leadership on.
//  4. It proposes the change that nextChange returns, if there is one.
//  5. After the last change it proposes an empty entry, because a member records on disk that a change is committed
//     only when it stores a later entry. Until then, a crash of all members would bring back the old membership, so a
//     removed member can't drop its replica. See replicate.Node.MembersDurable.
//  6. With nothing to propose, it reports a finished rebalancing, and sets e.stableAt if the members match.
func (e *election) proposeChange(now time.Time) {
	version := e.membershipVersion()
	if e.node.Status().Role != replicate.Leader {
		return
	}
	if version == e.stableAt && len(e.Peers.Replacements(now)) == 0 {
		return
	}
	m := e.node.Members()
	if now.Sub(e.proposed.at) < proposalTimeout && m.Equal(e.proposed.before) { // The last proposal may still take effect.
		return
	}
	if layout := e.Layout; layout.IsDraining(layout.Self()) { // A draining broker must stop leading.
		wanted := layout.WantedIDs(e.group)
		maps.DeleteFunc(wanted, func(name string, _ uint64) bool { return layout.IsDraining(name) }) // Skip draining brokers, because they would hand leadership back.
		if len(wanted) > 0 {
			e.transferLeadership(now, wanted)
		}
	}
	kind, id, hasChange := e.nextChange(now, m)
	if !hasChange && !e.node.MembersDurable() {
		e.proposed = proposedChange{now, m}
		e.loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()}) // the empty entry
		return
	}
	if !hasChange {
		e.reportRebalanced(now, m)
		if e.hasWantedMembers(m) {
			e.stableAt = version
		}
		return
	}
	e.proposed = proposedChange{now, m}
	err := e.node.ProposeConfChange(&raftpb.ConfChange{Type: kind.Enum(), NodeId: &id})
	e.Logger.Info("changing the members of a group", "group", e.group, "change", kind.String(), "id", id,
		"broker", e.Layout.Name(id), "err", err)
}

// nextChange returns the next step toward the group's wanted membership: the brokers that the
// topology assigns, with replacements for brokers that have lost their data. The steps are:
//
//  1. The id of a replaced broker is removed, so that no quorum waits for its vote.
//  2. An id that is missing is added as a learner.
//  3. A learner becomes a voter once it has the entry that added it to the group, and lacks at most
//     maxLearnerLag entries.
//  4. A member that should no longer have a replica is removed, once its successors can vote and a
//     majority is reachable without that member. If that member is the leader, it transfers
//     leadership first. A member without a successor also waits until the leader has checked its own
//     streams for damage (mayShrink). A voter that becomes a standby is not removed: it turns into a
//     learner.
//
// The first loop over "wanted" does steps 1 and 2, the loop over the mirrors step 3, and the last loop step 4. In that
// loop, a case without a return leaves the member as it is, and goes on to the next member.
func (e *election) nextChange(now time.Time, m replicate.Members) (kind raftpb.ConfChangeType, id uint64, hasChange bool) {
	layout, replacements := e.Layout, e.Peers.Replacements(now)
	wanted := layout.WantedIDs(e.group)
	// A replacement's id takes the place of its broker's former id. While the topology has no member list (Version is
	// 0), WantedIDs returns an empty map. The replacements of the group's brokers are then the only wanted ids, and so
	// the only cause of changes.
	for name, replacement := range base.InKeyOrder(replacements) {
		if wanted[name] != 0 || (layout.Members().Version == 0 && layout.HasReplica(name, e.group)) {
			wanted[name] = replacement
		}
	}
	for name, id := range base.InKeyOrder(wanted) {
		if m.Has(id) {
			continue
		}
		old := e.idOf(name, m)
		switch {
		case old == 0: // The broker is no member yet.
			return raftpb.ConfChangeAddLearnerNode, id, true
		// The broker is a member under another id. That id is removed only if the wanted one is known to be
		// newer, because this broker's member list may lag behind the group.
		case id == replacements[name] || layout.IsLater(id, old):
			return raftpb.ConfChangeRemoveNode, old, true
		}
	}
	// These ids, such as those of standbys, should be learners and stay learners.
	learners := layout.LearnerIDs(e.group)
	for _, id := range learners {
		if !m.Has(id) {
			return raftpb.ConfChangeAddLearnerNode, id, true
		}
	}
	last := e.node.Status().Last.Index
	if layout.Members().IsSwitching() {
		last = 0 // Allow any lag during a switch of sites: a busy group always has many entries in transit.
	}
	e.mirrors = e.node.Mirrors(e.mirrors[:0])
	for _, mirror := range e.mirrors {
		hasLastChange := mirror.Match >= max(e.node.MembersChangedAt(), 1) // An empty log never counts.
		isReadyToVote := mirror.Learner && hasNearlyAll(mirror, last) && hasLastChange
		if isReadyToVote && slices.Contains(slices.Collect(maps.Values(wanted)), mirror.ID) {
			return raftpb.ConfChangeAddNode, mirror.ID, true
		}
	}
	// A removal needs a member list, and successors that vote and have caught up.
	if layout.Members().Version == 0 || !e.awaitedAreVoters(wanted, m) || !e.newReplicasCaughtUp(wanted) {
		return 0, 0, false
	}
	for _, id := range slices.Concat(m.Learners, m.Voters) {
		switch name := layout.Name(id); {
		case name == "" || wanted[name] == id: // The member is not in the layout yet, or is wanted.
		case slices.Contains(learners, id) && slices.Contains(m.Learners, id): // It is a learner, as it should be.
		case id == layout.ID(): // The next leader will remove this broker.
			e.transferLeadership(now, wanted)
		case !e.canSpare(id, m) || !e.mayShrink(now, id): // The group still needs the member.
		case slices.Contains(learners, id): // Adding a voter as a learner takes its vote away.
			return raftpb.ConfChangeAddLearnerNode, id, true
		default:
			return raftpb.ConfChangeRemoveNode, id, true
		}
	}
	return 0, 0, false
}

// awaits reports whether the named, wanted broker must be a voter before the group removes a member. The first
// matching row applies:
//
//	the broker                                        awaited
//	is still joining the cluster                      no
//	gets a new replica in the current rebalancing     yes, even if it is unreachable
//	is this broker, or is reachable and takes part    yes
//	any other, such as one that is down               no
func (e *election) awaits(name string) bool {
	layout := e.Layout
	if layout.IsJoining(name) {
		return false
	}
	return e.isNew(name) || name == layout.Self() || e.Peers.Trusted(name)
}

// isNew reports whether the group is being rebalanced and the named broker is getting a new replica.
func (e *election) isNew(name string) bool {
	layout := e.Layout
	p, rebalancing := layout.Placement(e.group)
	return rebalancing && !slices.Contains(p.Before, layout.NumberOf(name)) // Before lists the group's previous brokers.
}

// awaitedAreVoters reports whether every broker that the group waits for (see awaits) is a voter, under
// the raft id that the given map has for that broker.
func (e *election) awaitedAreVoters(ids map[string]uint64, m replicate.Members) bool {
	for name, id := range ids {
		if e.awaits(name) && !slices.Contains(m.Voters, id) {
			return false
		}
	}
	return true
}

// canSpare reports whether a majority of the remaining voters is reachable after removing id. For example, the voters
// are the leader a, and b, c and d. If b is down, two of the three voters other than c are reachable, so c can go. If
// d is down too, c must stay.
func (e *election) canSpare(id uint64, m replicate.Members) bool {
	if !slices.Contains(m.Voters, id) {
		return true
	}
	reachable := 1 // This broker counts as reachable.
	for _, mirror := range e.node.Mirrors(nil) {
		if !mirror.Learner && mirror.Heard && mirror.ID != id && e.Peers.Trusted(e.Layout.Name(mirror.ID)) {
			reachable++
		}
	}
	return reachable > (len(m.Voters)-1)/2
}

// hasWantedMembers reports whether the group has exactly the wanted members and no change is pending.
func (e *election) hasWantedMembers(m replicate.Members) bool {
	layout := e.Layout
	wanted := layout.WantedIDs(e.group)
	_, rebalancing := layout.Placement(e.group)
	isChanging := len(m.VotersOutgoing) > 0 // raft is between two sets of voters.
	if rebalancing || layout.IsDraining(layout.Self()) || isChanging || len(m.Voters) != len(wanted) {
		return false
	}
	if len(m.Learners) != len(layout.LearnerIDs(e.group)) || len(e.temporaryLearners(m)) > 0 {
		return false
	}
	for _, id := range wanted {
		if !slices.Contains(m.Voters, id) {
			return false
		}
	}
	return true
}

// newReplicasCaughtUp reports whether the new replicas of a group have caught up to the last
// membership change. After that the group no longer needs the old replicas.
func (e *election) newReplicasCaughtUp(ids map[string]uint64) bool {
	if _, rebalancing := e.Layout.Placement(e.group); !rebalancing {
		return true
	}
	for _, mirror := range e.node.Mirrors(nil) {
		name := e.Layout.Name(mirror.ID)
		if ids[name] != mirror.ID || !e.isNew(name) {
			continue
		}
		if !mirror.Heard || mirror.NeedsSnapshot || mirror.Match < e.node.MembersChangedAt() {
			return false
		}
	}
	return true
}

// reportRebalanced calls OnRebalanced once a group's members match its new placement. It repeats the call every
// proposalTimeout, until the member list shows that the rebalancing has ended.
func (e *election) reportRebalanced(now time.Time, m replicate.Members) {
	p, rebalancing := e.Layout.Placement(e.group)
	if !rebalancing || now.Sub(e.reportedAt) < proposalTimeout || len(m.VotersOutgoing) > 0 {
		return
	}
	wanted := e.Layout.WantedIDs(e.group)
	if !e.awaitedAreVoters(wanted, m) || !e.newReplicasCaughtUp(wanted) {
		return
	}
	for _, id := range slices.Concat(m.Voters, e.temporaryLearners(m)) {
		if wanted[e.Layout.Name(id)] != id {
			return
		}
	}
	e.reportedAt = now
	e.Broker.OnRebalanced(e.group, p.Brokers)
}

// transferLeadership transfers leadership because this broker is giving up its replica or is draining.
func (e *election) transferLeadership(now time.Time, wanted map[string]uint64) {
	if now.Sub(e.transferredAt) < proposalTimeout {
		return
	}
	e.transferredAt = now
	brokers := slices.Clone(e.Layout.BrokersOf(e.group))
	e.elector.PassOn(now, slices.DeleteFunc(brokers, func(name string) bool { return wanted[name] == 0 || name == e.Layout.Self() }))
}

// idOf returns a broker's raft id in m, or 0 if the broker is not a member. It ignores the id of a removed broker that
// had the same name.
func (e *election) idOf(name string, m replicate.Members) uint64 {
	for _, id := range slices.Concat(m.Voters, m.Learners) {
		if e.Layout.Name(id) == name && !e.Layout.WasRemoved(id) {
			return id
		}
	}
	return 0
}

// temporaryLearners returns the learners that should become voters, or leave. It omits the permanent learners, such
// as standbys.
func (e *election) temporaryLearners(m replicate.Members) []uint64 {
	staying := e.Layout.LearnerIDs(e.group)
	return slices.DeleteFunc(slices.Clone(m.Learners), func(id uint64) bool { return slices.Contains(staying, id) })
}
