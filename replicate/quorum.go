package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// Quorum is how many replicas must be on disk before an entry is confirmed: a number of
// members, or one of the constants.
type Quorum int

const (
	// QuorumMajority confirms an entry once it is committed, and on the disks of a majority of
	// Config.Copies. The entry survives the loss of any minority.
	QuorumMajority Quorum = 0
	// QuorumLeader confirms an entry once it is on the leader's disk, provided that a majority answers
	// the leader. The entry survives restarts, but may be lost if the leader's disk is lost.
	QuorumLeader Quorum = 1
	// QuorumAll confirms an entry once it is committed and is on the disks of all voters, at least
	// Config.Copies of them. If a mirror is lost, confirms wait until that mirror is back or replaced.
	QuorumAll Quorum = -1
)

// disks returns how many disks the quorum needs in a group with this many copies.
func (q Quorum) disks(copies int) int {
	switch q {
	case QuorumAll:
		return copies
	case QuorumMajority:
		return copies/2 + 1
	}
	return int(q)
}

// ConfirmedIndex returns the index up to which entries are confirmed under a quorum, as far as this
// leader knows. On a member that does not lead, it returns 0 unless the quorum depends only on the
// commit index. The node's owner calls it after each Advance. It costs O(members). The condition for
// confirming an entry depends on the quorum n:
//
//   - QuorumLeader: the entry is on this member's disk, and HeardFromMajority is true.
//   - 1 < n < majority: n voters each have the entry on disk, and also an entry of this term.
//   - QuorumMajority, or an n that equals the majority: the entry is committed. Being on the disks
//     is not enough: an entry of an earlier term is safe only once an entry of this term is on a
//     majority too (Raft, section 5.4.2).
//   - n > majority: the entry is committed, and is on the disks of n voters. For QuorumAll, it must
//     be on the disks of all voters.
//
// A quorum above the number of voters is never reached. QuorumAll and QuorumMajority are based on
// Config.Copies even while there are fewer voters.
//
// For example, a group has five voters, and all entries are of this term. The leader's disk has the log up to index
// 10, and the mirrors' disks up to 9, 7, 5 and 3. So the commit index is 7:
//
//	quorum   QuorumLeader   2   3 or QuorumMajority   4   5 or QuorumAll
//	result   10             9   7                     5   3
//
// If Config.Copies is 5 but only three voters remain, two disks are enough for a commit. QuorumMajority still needs
// three, and so counts as a quorum above the majority.
//
// # Quorums below the majority
//
// With such a quorum n in a group of N members, an entry survives the loss of n−1 members only if the
// next leader has compared the log positions of N−n+1 members. Each of these members must be fenced:
// it must refuse entries from older leaders (see Fence and DisableElectionTimeout).
//
// Like a commit, a confirmation needs an entry of the current term on the same members. Without that rule, a leader of
// term 4 could confirm an entry from term 2 that n members hold as their last one. A member whose log ends in term 3
// would then win an election against them, even if that member lacks the confirmed entry.
//
// In the following cases, such a quorum waits for the commit, as QuorumMajority does:
//   - After TransferLeader, for as long as this member leads. The target of the transfer campaigns
//     without asking for log positions, and may still campaign after the transfer seems to have failed.
//   - While this member has a fence for a term later than its own. The fence refuses every leader
//     of an earlier term, including this member.
//   - After this member has proposed or applied a membership change, until a later entry of this
//     term is committed. Only then does a majority know how many log positions an election has to
//     compare.
//   - For QuorumLeader, while HeardFromMajority is false. The other members may have a new leader by then.
func (n *Node) ConfirmedIndex(q Quorum) uint64 {
	if n.err != nil {
		return 0
	}
	voters := len(n.storage.members.Voters)
	needed := q.disks(max(n.config.Copies, voters))
	majority := voters/2 + 1 // the disks that raft needs for a commit
	commit := n.hardState.Commit
	switch {
	case n.role == Leader && needed == majority && voters > 1 && !n.MembersDurable():
		// The former voters may have committed these entries on fewer disks, and a new voter may still lack them.
		return min(n.Match(needed), commit)
	case q == QuorumMajority && needed == majority: // A mirror knows the commit index too.
		return commit
	case n.role != Leader:
		return 0
	case needed == majority:
		return commit
	case needed > majority:
		return min(n.Match(needed), commit)
	}

	// The quorum is below the majority.
	if n.electionMayMiss(q) {
		return commit
	}
	var stored uint64
	if q == QuorumLeader {
		stored = n.durable()
	} else {
		stored = n.Match(needed)
	}
	if !n.storage.terms.isKnownOfTerm(stored, n.hardState.Term) {
		return commit
	}
	return max(stored, commit)
}

// electionMayMiss reports whether the next election might miss an entry that only a quorum below the majority has.
// ConfirmedIndex lists the cases with their reasons.
func (n *Node) electionMayMiss(q Quorum) bool {
	if n.transferred {
		return true
	}
	if n.hardState.Term < n.fence {
		return true
	}
	// A majority knows the current members once it has committed an entry of this term that follows their last change.
	commit := n.hardState.Commit
	changeIsSettled := commit > n.membersChangedAt && n.applied.Index >= n.membersChangedAt
	if !changeIsSettled || n.storage.terms.at(commit) != n.hardState.Term {
		return true
	}
	return q == QuorumLeader && !n.HeardFromMajority()
}

// SetCopies changes Config.Copies.
func (n *Node) SetCopies(copies int) { n.config.Copies = copies }

// Match returns the highest index that is on the disks of at least the given number of voters, as far
// as this leader knows. It returns 0 if this member does not lead, or if the group has too few voters.
//
// For example, if three voters have the log up to 10, 9 and 7, Match(1) is 10, Match(2) is 9, and Match(3) is 7.
func (n *Node) Match(count int) uint64 {
	if n.err != nil || n.role != Leader || count < 1 {
		return 0
	}
	n.matches = n.matches[:0]
	n.raft.WithProgress(n.collect)
	if count > len(n.matches) {
		return 0
	}
	slices.Sort(n.matches)
	return n.matches[len(n.matches)-count]
}

// collectMatch appends a voter's match index to n.matches. Match calls it through n.collect, which saves an
// allocation. For this member it uses the durable index instead, because raft counts a new leader's whole log as
// matched, even if the leader won the election before its own fsync finished.
func (n *Node) collectMatch(id uint64, kind raft.ProgressType, p tracker.Progress) {
	if kind != raft.ProgressTypePeer {
		return
	}
	if id == n.config.ID {
		p.Match = n.durable()
	}
	n.matches = append(n.matches, p.Match)
}

// durable returns the index up to which this member's log is on its disk.
func (n *Node) durable() uint64 {
	// first is the lowest index among the writes that are not durable yet, or 0.
	if first := n.writes.first(); first != 0 {
		return first - 1
	}
	return n.storage.terms.last
}

// contact records the tick and the term of a member's last answer.
type contact struct {
	tick, term uint64
	down       bool // PeerDown was called after that answer
}

// noteContact records a response from a member. The response proves that the member knew no leader
// of a later term when it sent the response. An unsolicited response (see AskLeader) answers no message of this
// leader, so it doesn't count.
func (n *Node) noteContact(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp, raftpb.MsgVoteResp:
		if n.storage.members.Has(m.GetFrom()) && string(m.GetContext()) != unsolicitedContext {
			n.contacts[m.GetFrom()] = contact{tick: n.ticks, term: m.GetTerm()}
		}
	}
}

// PeerDown records that the connection to a member broke. Until the member answers again, this leader
// must assume that the member may follow another leader.
func (n *Node) PeerDown(id uint64) {
	if c, known := n.contacts[id]; known {
		c.down = true
		n.contacts[id] = c
	}
}

// isReachable reports whether a member has answered in this term within an election
// timeout.
func (n *Node) isReachable(id uint64) bool {
	if id == n.config.ID {
		return true
	}
	c := n.contacts[id]
	return c.term == n.hardState.Term && n.ticks-c.tick < electionTick
}

// isInLease reports whether a member answered so recently that it cannot have voted for
// another leader yet.
func (n *Node) isInLease(id uint64) bool {
	if id == n.config.ID {
		return true
	}
	c := n.contacts[id]
	return n.isReachable(id) && !c.down && n.ticks-c.tick < leaseTicks
}

// HeardFromMajority reports whether a majority of the voters, including this member, has responded in
// this term within an election timeout. raft's own activity flags are unsuitable: a leader clears
// them once per timeout, so they are briefly unset even while responses keep coming.
func (n *Node) HeardFromMajority() bool { return n.storage.members.hasMajority(n.isReachable) }

// HoldsLease reports whether this leader holds a leader lease (Raft thesis, 6.4.1): a
// majority of the voters, including this member, answered so recently that none of them can
// have elected another leader. A mirror looks for a new leader only after LeaderTimeout (see package
// elect), or when its connection to this broker breaks. A leader without the lease may have been
// deposed without knowing it.
func (n *Node) HoldsLease() bool { return n.storage.members.hasMajority(n.isInLease) }

// Mirror is the leader's view of another member.
type Mirror struct {
	ID      uint64
	Learner bool
	// Match is the index up to which the member's disk holds the leader's log. Next is the
	// index of the next entry to send to the member.
	Match, Next uint64
	// Heard is true if the member answered within an election timeout.
	Heard bool
	// NeedsSnapshot is true if the member needs entries that the log no longer has.
	NeedsSnapshot bool
}

// Mirrors appends the leader's view of each other member to dst, sorted by id. It appends nothing
// if this member does not lead. It is used for status and for balancing leaders.
func (n *Node) Mirrors(dst []Mirror) []Mirror {
	if n.err != nil || n.role != Leader {
		return dst
	}
	n.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id == n.config.ID {
			return
		}
		dst = append(dst, Mirror{
			ID: id, Learner: kind == raft.ProgressTypeLearner, Match: p.Match, Next: p.Next,
			Heard: n.isReachable(id), NeedsSnapshot: p.Next <= n.storage.terms.floor().Index,
		})
	})
	return dst
}
