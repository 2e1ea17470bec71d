package replicate

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// An idle group needs no ticks. The Node's owner stops ticking once Idle returns true.
//
// That endangers the leader lease, the time in which recent responses prove that no other leader exists. The lease is
// measured in ticks, so it doesn't expire while the group is idle, although the other members may elect a new leader.
// So the owner calls InvalidateLease before it ticks again.

// Idle reports whether this member has nothing to write, send or apply. A leader is idle only if, in
// addition, all other members respond and have all entries and the commit index.
func (n *Node) Idle() bool {
	last := n.storage.terms.end()
	// The first line looks for a failure or unfinished work: in raft, in messages, in snapshots or in writes. The
	// second looks for entries that are not applied or committed, or still missing after the log was discarded.
	if n.err != nil || n.dirty || len(n.readies)+len(n.outbox)+len(n.delayedAppends)+len(n.snapshots)+n.writes.len() > 0 || n.installing != 0 ||
		n.applied != last || n.hardState.Commit != last.Index || n.LacksPromised() {
		return false
	}
	if n.role == Leader {
		return n.allHave(last.Index)
	}
	return n.role == Follower && n.leader != raft.None
}

// allHave reports whether each other member answers, and has all entries up to an index.
func (n *Node) allHave(index uint64) bool {
	all := true
	n.mirrors = n.Mirrors(n.mirrors[:0])
	for _, m := range n.mirrors {
		// isInLease is true if the member has answered within the last few ticks.
		all = all && m.Match == index && n.isInLease(m.ID)
	}
	return all
}

// InvalidateLease ends the leader lease. HoldsLease is then false until a majority has responded again.
func (n *Node) InvalidateLease() {
	for id := range n.contacts {
		n.PeerDown(id) // The member's last response no longer counts for the lease.
	}
}

// unsolicitedContext is the context of an unsolicited heartbeat response. Such a response does not
// prove that its sender still follows this leader.
const unsolicitedContext = "?"

// AskLeader lets a follower that is behind ask an idle leader for the missing entries. raft resends entries when a
// heartbeat response arrives, but an idle leader sends no heartbeats. So AskLeader sends an unsolicited response.
func (n *Node) AskLeader() {
	if n.err != nil || n.role != Follower || n.leader == raft.None {
		return
	}
	term, leader := n.hardState.Term, n.leader
	n.config.Transport.Send([]*raftpb.Message{{Type: raftpb.MsgHeartbeatResp.Enum(), From: &n.config.ID, To: &leader, Term: &term, Context: []byte(unsolicitedContext)}})
}
