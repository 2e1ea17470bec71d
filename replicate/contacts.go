package replicate

import (
	"math"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"
)

// contacts records when each other member last answered. A leader learns from it which mirrors are reachable, and
// whether it holds its lease.
type contacts struct {
	view *view
	last map[uint64]contact
}

// contact records the tick and the term of a member's last answer.
type contact struct {
	tick, term uint64
	down       bool // PeerDown was called after that answer
}

// note records a response from a member. The response proves that the member knew no leader
// of a later term when it sent the response. An unsolicited response (see AskLeader) answers no message of this
// leader, so it doesn't count.
func (c *contacts) note(m *raftpb.Message) {
	switch m.GetType() {
	case raftpb.MsgAppResp, raftpb.MsgHeartbeatResp, raftpb.MsgVoteResp:
		if c.view.storage.members.Has(m.GetFrom()) && string(m.GetContext()) != unsolicitedContext {
			c.last[m.GetFrom()] = contact{tick: c.view.ticks, term: m.GetTerm()}
		}
	}
}

// noteDown makes a member's last answer no longer count for the lease.
func (c *contacts) noteDown(id uint64) {
	if answer, known := c.last[id]; known {
		answer.down = true
		c.last[id] = answer
	}
}

// isReachable reports whether a member has answered in this term within an election
// timeout.
func (c *contacts) isReachable(id uint64) bool {
	if id == c.view.id {
		return true
	}
	answer := c.last[id]
	return answer.term == c.view.hardState.Term && c.view.ticks-answer.tick < electionTick
}

// isInLease reports whether a member answered so recently that it cannot have voted for
// another leader yet.
func (c *contacts) isInLease(id uint64) bool {
	if id == c.view.id {
		return true
	}
	answer := c.last[id]
	return c.isReachable(id) && !answer.down && c.view.ticks-answer.tick < leaseTicks
}

// heardFromMajority reports whether a majority of the voters, including this member, has responded in
// this term within an election timeout. raft's own activity flags are unsuitable: a leader clears
// them once per timeout, so they are briefly unset even while responses keep coming.
func (c *contacts) heardFromMajority() bool { return c.view.storage.members.hasMajority(c.isReachable) }

// allHave reports whether each other member has answered within the lease, and has all entries up to an index.
func (c *contacts) allHave(index uint64) bool {
	all := true
	c.view.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id != c.view.id {
			all = all && p.Match == index && c.isInLease(id)
		}
	})
	return all
}

// lowestMatch returns the index up to which all reachable mirrors have the log. It has no limit without such mirrors.
func (c *contacts) lowestMatch() uint64 {
	lowest := uint64(math.MaxUint64)
	if c.view.role != Leader {
		return lowest
	}
	c.view.raft.WithProgress(func(id uint64, _ raft.ProgressType, p tracker.Progress) {
		if id != c.view.id && c.isReachable(id) {
			lowest = min(lowest, p.Match)
		}
	})
	return lowest
}

// HoldsLease reports whether this leader holds a leader lease (Raft thesis, 6.4.1): a
// majority of the voters, including this member, answered so recently that none of them can
// have elected another leader. A mirror looks for a new leader only after LeaderTimeout (see package
// elect), or when its connection to this broker breaks. A leader without the lease may have been
// deposed without knowing it.
func (n *Node) HoldsLease() bool { return n.storage.members.hasMajority(n.contacts.isInLease) }

// InvalidateLease ends the leader lease. HoldsLease is then false until a majority has responded again.
func (n *Node) InvalidateLease() {
	for id := range n.contacts.last {
		n.contacts.noteDown(id)
	}
}

// PeerDown records that the connection to a member broke. Until the member answers again, this leader
// must assume that the member may follow another leader.
func (n *Node) PeerDown(id uint64) { n.contacts.noteDown(id) }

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
	if !n.leads() {
		return dst
	}
	n.raft.WithProgress(func(id uint64, kind raft.ProgressType, p tracker.Progress) {
		if id == n.id {
			return
		}
		dst = append(dst, Mirror{
			ID: id, Learner: kind == raft.ProgressTypeLearner, Match: p.Match, Next: p.Next,
			Heard: n.contacts.isReachable(id), NeedsSnapshot: p.Next <= n.storage.terms.floor().Index,
		})
	})
	return dst
}
