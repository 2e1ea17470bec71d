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
)

// proposedChange records a proposed membership change.
type proposedChange struct {
	at     time.Time
	before replicate.Members
}

// mayStillApply reports whether the proposal is recent, and has not changed the members m yet.
func (p proposedChange) mayStillApply(now time.Time, m replicate.Members) bool {
	return now.Sub(p.at) < proposalTimeout && m.Equal(p.before)
}

// proposeChange is called at each tick. If this broker leads, it takes the next step toward the wanted members.
func (e *election) proposeChange(now time.Time) {
	version := e.membershipVersion()
	if e.node.Status().Role != replicate.Leader {
		return
	}
	// A replacement may need a change although the version is the same.
	if version == e.stableAt && len(e.Peers.Replacements(now)) == 0 {
		return
	}
	m := e.node.Members()
	if e.proposed.mayStillApply(now, m) {
		return
	}
	if e.Layout.IsDraining(e.Layout.Self()) {
		e.stopLeading(now)
	}
	switch change := e.nextChange(now, m); {
	case change != nil:
		e.proposed = proposedChange{now, m}
		err := e.node.ProposeConfChange(change)
		e.Logger.Info("changing the members of a group", "group", e.group, "change", change.GetType().String(),
			"id", change.GetNodeId(), "broker", e.Layout.Name(change.GetNodeId()), "err", err)
	case !e.node.MemberChanges().Durable():
		// An empty entry follows the last change, because a member records on disk that a change is committed only
		// when it stores a later entry. Until then, a crash of all members would bring back the old membership, so a
		// removed member can't drop its replica.
		e.proposed = proposedChange{now, m}
		e.loop.SubmitInternal(&raftgroup.Submission{Ops: raftgroup.TakeOps()})
	default:
		e.reportRebalanced(now, m)
		if e.hasWantedMembers(m) {
			e.stableAt = version
		}
	}
}

// stopLeading tries to pass this draining broker's leadership on. It skips other draining brokers, because they would
// hand it back.
func (e *election) stopLeading(now time.Time) {
	wanted := e.Layout.WantedIDs(e.group)
	maps.DeleteFunc(wanted, func(name string, _ uint64) bool { return e.Layout.IsDraining(name) })
	if len(wanted) > 0 {
		e.transferLeadership(now, wanted)
	}
}

// nextChange returns the next step toward the group's wanted members, or nil. New members come first, then their votes,
// and the removals last.
func (e *election) nextChange(now time.Time, m replicate.Members) *raftpb.ConfChange {
	replacements := e.Peers.Replacements(now)
	wanted := e.wantedVoters(replacements)
	if change := e.nextAddition(m, wanted, replacements); change != nil {
		return change
	}
	learners := e.Layout.LearnerIDs(e.group) // These ids, such as those of standbys, should stay learners.
	for _, id := range learners {
		if !m.Has(id) {
			return confChange(raftpb.ConfChangeAddLearnerNode, id)
		}
	}
	if change := e.nextPromotion(wanted); change != nil {
		return change
	}
	if !e.hasSuccessors(m, wanted) {
		return nil
	}
	return e.nextRemoval(now, m, wanted, learners)
}

func confChange(kind raftpb.ConfChangeType, id uint64) *raftpb.ConfChange {
	return &raftpb.ConfChange{Type: kind.Enum(), NodeId: &id}
}

// wantedVoters returns the raft ids that should vote, by broker name. A replacement's id takes the place of its
// broker's former id.
//
// While the topology has no member list, WantedIDs returns an empty map. The replacements of the group's brokers are
// then the only wanted ids, and so the only cause of changes.
func (e *election) wantedVoters(replacements map[string]uint64) map[string]uint64 {
	wanted := e.Layout.WantedIDs(e.group)
	for name, replacement := range base.InKeyOrder(replacements) {
		if wanted[name] != 0 || (!e.hasMemberList() && e.Layout.HasReplica(name, e.group)) {
			wanted[name] = replacement
		}
	}
	return wanted
}

func (e *election) hasMemberList() bool { return e.Layout.Members().Version != 0 }

// nextAddition adds a wanted id that is missing, as a learner. If its broker is a member under an older id, it removes
// that id first, so that no quorum waits for its vote.
func (e *election) nextAddition(m replicate.Members, wanted, replacements map[string]uint64) *raftpb.ConfChange {
	for name, id := range base.InKeyOrder(wanted) {
		if m.Has(id) {
			continue
		}
		present := e.idOf(name, m)
		if present == 0 {
			return confChange(raftpb.ConfChangeAddLearnerNode, id)
		}
		// The wanted id must be known to be newer, because this broker's member list may lag behind the group.
		if id == replacements[name] || e.Layout.IsLater(id, present) {
			return confChange(raftpb.ConfChangeRemoveNode, present)
		}
	}
	return nil
}

// nextPromotion makes a wanted learner a voter, once it has the last change of the members, and lacks at most
// maxLearnerLag entries.
func (e *election) nextPromotion(wanted map[string]uint64) *raftpb.ConfChange {
	last := e.node.Status().Last.Index
	if e.Layout.Members().IsSwitching() {
		last = 0 // Allow any lag during a switch of sites: a busy group always has many entries in transit.
	}
	e.mirrors = e.node.Mirrors(e.mirrors[:0])
	for _, mirror := range e.mirrors {
		hasLastChange := mirror.Match > 0 && mirror.Match >= e.node.MemberChanges().LastIndex()
		isReadyToVote := mirror.Learner && hasNearlyAll(mirror, last) && hasLastChange
		if isReadyToVote && slices.Contains(slices.Collect(maps.Values(wanted)), mirror.ID) {
			return confChange(raftpb.ConfChangeAddNode, mirror.ID)
		}
	}
	return nil
}

// hasSuccessors reports whether the wanted members vote and have caught up, so that others may be removed.
func (e *election) hasSuccessors(m replicate.Members, wanted map[string]uint64) bool {
	return e.hasMemberList() && e.awaitedAreVoters(wanted, m) && e.newReplicasCaughtUp(wanted)
}

// nextRemoval removes a member that is not wanted, once the group can do without it. A voter that should become a
// permanent learner only loses its vote.
func (e *election) nextRemoval(now time.Time, m replicate.Members, wanted map[string]uint64, learners []uint64) *raftpb.ConfChange {
	for _, id := range slices.Concat(m.Learners, m.Voters) {
		name := e.Layout.Name(id)
		if name == "" || wanted[name] == id { // The member is not in the layout yet, or is wanted.
			continue
		}
		staysAsLearner := slices.Contains(learners, id)
		if staysAsLearner && slices.Contains(m.Learners, id) {
			continue
		}
		if id == e.Layout.ID() {
			e.transferLeadership(now, wanted) // The next leader will remove this broker.
			continue
		}
		if !e.canSpare(id, m) || !e.mayShrink(now, id) {
			continue
		}
		if staysAsLearner {
			return confChange(raftpb.ConfChangeAddLearnerNode, id) // Adding a voter as a learner takes its vote away.
		}
		return confChange(raftpb.ConfChangeRemoveNode, id)
	}
	return nil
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
		if !mirror.Heard || mirror.NeedsSnapshot || mirror.Match < e.node.MemberChanges().LastIndex() {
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
