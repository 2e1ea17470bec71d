package replicate

import (
	"slices"

	"go.etcd.io/raft/v3"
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
//   - QuorumLeader: the entry is on this member's disk, and a majority answers this leader.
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
//   - For QuorumLeader, while no majority answers this leader. The others may have a new leader by then.
func (n *Node) ConfirmedIndex(q Quorum) uint64 { return n.quorums.confirmedIndex(q) }

// SetCopies changes Config.Copies.
func (n *Node) SetCopies(copies int) { n.intendedCopies = copies }

// quorums counts the disks that hold each entry, and so decides which entries are confirmed.
type quorums struct {
	view     *view
	writer   *logWriter
	fence    *fence
	contacts *contacts
	changes  *MemberChanges

	// Each call of match reuses these two, to avoid allocations. collect is the method collectMatch.
	matches []uint64
	collect func(uint64, raft.ProgressType, tracker.Progress)
}

// confirmedIndex implements Node.ConfirmedIndex, which gives the rules.
func (c *quorums) confirmedIndex(q Quorum) uint64 {
	if c.view.err != nil {
		return 0
	}
	voters := len(c.view.storage.members.Voters)
	needed := q.disks(c.view.copies())
	majority := voters/2 + 1 // the disks that raft needs for a commit
	commit := c.view.hardState.Commit
	switch {
	case c.view.role == Leader && needed == majority && voters > 1 && !c.changes.Durable():
		// The former voters may have committed these entries on fewer disks, and a new voter may still lack them.
		return min(c.match(needed), commit)
	case q == QuorumMajority && needed == majority: // A mirror knows the commit index too.
		return commit
	case c.view.role != Leader:
		return 0
	case needed == majority:
		return commit
	case needed > majority:
		return min(c.match(needed), commit)
	}

	// The quorum is below the majority.
	if c.electionMayMiss(q) {
		return commit
	}
	var stored uint64
	if q == QuorumLeader {
		stored = c.writer.durable()
	} else {
		stored = c.match(needed)
	}
	if !c.view.storage.terms.isKnownOfTerm(stored, c.view.hardState.Term) {
		return commit
	}
	return max(stored, commit)
}

// electionMayMiss reports whether the next election might miss an entry that only a quorum below the majority has.
// ConfirmedIndex lists the cases with their reasons.
func (c *quorums) electionMayMiss(q Quorum) bool {
	if c.view.transferred {
		return true
	}
	if c.fence.isAhead() {
		return true
	}
	// A majority knows the current members once it has committed an entry of this term that follows their last change.
	commit := c.view.hardState.Commit
	changeIsSettled := commit > c.changes.at && c.view.applied.Index >= c.changes.at
	if !changeIsSettled || c.view.storage.terms.at(commit) != c.view.hardState.Term {
		return true
	}
	return q == QuorumLeader && !c.contacts.heardFromMajority()
}

// match returns the highest index that is on the disks of at least the given number of voters, as far
// as this leader knows. It returns 0 if this member does not lead, or if the group has too few voters.
//
// For example, if three voters have the log up to 10, 9 and 7, match(1) is 10, match(2) is 9, and match(3) is 7.
func (c *quorums) match(count int) uint64 {
	if !c.view.leads() || count < 1 {
		return 0
	}
	c.matches = c.matches[:0]
	c.view.raft.WithProgress(c.collect)
	if count > len(c.matches) {
		return 0
	}
	slices.Sort(c.matches)
	return c.matches[len(c.matches)-count]
}

// collectMatch appends a voter's match index to matches. For this member it uses the durable index instead, because
// raft counts a new leader's whole log as matched, even if the leader won the election before its own fsync finished.
func (c *quorums) collectMatch(id uint64, kind raft.ProgressType, p tracker.Progress) {
	if kind != raft.ProgressTypePeer {
		return
	}
	if id == c.view.id {
		p.Match = c.writer.durable()
	}
	c.matches = append(c.matches, p.Match)
}
