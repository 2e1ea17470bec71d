package replicate

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
)

// The package elect uses these methods, through the Node's owner, to control elections. The methods don't
// change raft's rules. They only decide when an election begins and which leaders a member listens to.

// Campaign starts an election for the next term. It does nothing on a leader and on a
// member that cannot lead. The owner may call Campaign repeatedly until a leader is known.
func (n *Node) Campaign() (err error) {
	if n.err != nil {
		return n.err
	}
	if n.promise.isLacking() {
		return nil
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	return n.raft.Campaign()
}

// RaiseTerm moves this member to a later term, without a leader and without a vote. The effect is
// the same as if another member had sent a message with that term. A leader steps down.
//
// A member campaigns for its own term plus one. If that is below another member's fence (see Fence),
// the member must call RaiseTerm before it campaigns. Otherwise it would become leader in a term below
// the fence, and the fenced members would refuse its entries.
func (n *Node) RaiseTerm(term uint64) (err error) {
	if n.err != nil {
		return n.err
	}
	if term > maxNumber || n.raft.BasicStatus().HardState.GetTerm() >= term {
		return nil
	}
	// raft has no call that sets the term. So pass it a made-up response with that term, from any other voter.
	for _, id := range n.storage.members.Voters {
		if id != n.id {
			defer n.recoverRaft(&err)
			n.dirty = true
			return n.raft.Step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: &id, To: &n.config.ID, Term: &term})
		}
	}
	return nil
}

// ForgetLeader makes a follower vote for the next candidate, without waiting for
// the election timeout. It does nothing on a leader.
func (n *Node) ForgetLeader() (err error) {
	if n.err != nil {
		return n.err
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	return n.raft.ForgetLeader()
}

// TransferLeader hands leadership to a voter once that voter has all entries. Propose returns
// ErrNotLeader from now on. If the voter does not take over, proposals resume after an election
// timeout.
//
// Errors: ErrNotLeader, errFailed.
func (n *Node) TransferLeader(to uint64) (err error) {
	if n.err != nil {
		return n.err
	}
	// A follower's raft would forward the request to its leader.
	if n.role != Leader || n.raft.BasicStatus().RaftState != raft.StateLeader {
		return ErrNotLeader
	}
	defer n.recoverRaft(&err)
	n.dirty = true
	// The voter needs all entries soon, so no mirror's entries are delayed from now on: see lazy_append.go.
	n.transferred = true
	n.outbox.lazy.clear()
	n.raft.TransferLeader(to)
	return nil
}

// Transferring reports whether this leader is handing its leadership to another member.
func (n *Node) Transferring() bool {
	return n.err == nil && n.transferred && n.raft.BasicStatus().LeadTransferee != raft.None
}

// ReportUnreachable records that messages to a member may have been lost. The leader resends from
// the member's last acknowledged entry.
func (n *Node) ReportUnreachable(id uint64) {
	if n.err != nil {
		return
	}
	defer n.recoverRaft(&n.err)
	n.raft.ReportUnreachable(id)
	n.dirty = true
}

// DisableElectionTimeout turns off, or on again, the elections that raft starts after a timeout.
// They must be off if a group of N members has an ack quorum n that is more than 1 but less than a
// majority. In such a group, a confirmed entry may be on only n members, and a majority need not include any of them.
// So the winner of an election has to know the log positions of N−n+1 members, and raft does not ask for them. Instead,
// the owner starts elections itself: it calls ForgetLeader on every member that should vote, and then Campaign.
func (n *Node) DisableElectionTimeout(disabled bool) { n.noElectionTimeout = disabled }

// Tick advances raft's clock by one tick: 50 ms. It also releases the messages that were delayed until the next
// tick.
func (n *Node) Tick() {
	if n.err != nil {
		return
	}
	defer n.recoverRaft(&n.err)
	n.ticks++
	n.storage.pacer.tick(n.ticks)
	n.outbox.tick()
	// In these two cases the member must not start an election by itself. So its raft gets no ticks, and never reaches
	// the election timeout. A leader still needs ticks for its heartbeats.
	if (n.noElectionTimeout || n.promise.isLacking()) && n.role != Leader {
		return
	}
	n.raft.Tick()
	n.dirty = true
}

// Paused must be called if this process was paused for longer than an election timeout. Another
// leader may have been elected meanwhile, so a leader steps down unless it is the only voter.
//
// The owner calls Paused before it handles any message that arrived during the pause. Otherwise the
// leader would take old answers from its mirrors for fresh ones.
func (n *Node) Paused() {
	if n.err != nil || n.role != Leader {
		return
	}
	defer n.recoverRaft(&n.err)
	// Two election timeouts without an answer make raft's CheckQuorum depose the leader.
	for range 2 * electionTick {
		if n.raft.BasicStatus().RaftState != raft.StateLeader {
			break
		}
		n.ticks++
		n.raft.Tick()
	}
	n.dirty = true
}
