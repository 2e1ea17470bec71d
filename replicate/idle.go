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
	raftHasWork := n.dirty || len(n.readies) > 0
	isSending := !n.outbox.isEmpty() || len(n.transfers.sending) > 0
	isWriting := n.writer.pending.len() > 0 || n.writer.isInstalling()
	isBehind := n.applied != last || n.hardState.Commit != last.Index || n.promise.isLacking()
	if n.err != nil || raftHasWork || isSending || isWriting || isBehind {
		return false
	}
	if n.role == Leader {
		return n.contacts.allHave(last.Index)
	}
	return n.role == Follower && n.leader != raft.None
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
