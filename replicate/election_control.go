package replicate

import (
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The package elect uses these methods, through the Node's owner, to control elections. The methods don't
// change raft's rules. They only decide when an election begins and which leaders a member listens to.
//
// A member's fence is a term. The member refuses the leaders of all lower terms: see Fence. Groups with an ack quorum
// below the majority need fences. Their members compare log positions before an election, to find one that has all
// confirmed entries. Without fences, the old leader could append and confirm more entries after that comparison.

// Campaign starts an election for the next term. It does nothing on a leader and on a
// member that cannot lead. The owner may call Campaign repeatedly until a leader is known.
func (n *Node) Campaign() (err error) {
	if n.err != nil {
		return n.err
	}
	if n.LacksPromised() {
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
		if id != n.config.ID {
			defer n.recoverRaft(&err)
			n.dirty = true
			return n.raft.Step(&raftpb.Message{Type: raftpb.MsgHeartbeatResp.Enum(), From: &id, To: &n.config.ID, Term: &term})
		}
	}
	return nil
}

// LacksPromised reports whether the log is still behind Config.Promised, which is the end of an earlier
// log that this member has discarded. Other members may rely on the entries that this member
// acknowledged before it discarded that log.
func (n *Node) LacksPromised() bool { return n.storage.terms.end().Compare(n.config.Promised) < 0 }

// ReplaysPromised reports whether the applied position is still behind Config.Promised. Until that
// position catches up, Members returns an old configuration, in which this member may even be the only
// voter.
func (n *Node) ReplaysPromised() bool { return n.applied.Compare(n.config.Promised) < 0 }

// breaksPromise reports whether a message must be dropped while LacksPromised is true. That applies
// to a vote request from a candidate behind Config.Promised, because that candidate may lack entries that this
// member has acknowledged. It also applies to a heartbeat whose commit index is beyond the log's end, which the
// Node would take for proof of lost data. A leader of an earlier term is left to raft, whose response makes it step down.
func (n *Node) breaksPromise(m *raftpb.Message) bool {
	if !n.LacksPromised() {
		return false
	}
	switch m.GetType() {
	case raftpb.MsgVote, raftpb.MsgPreVote:
		return entry.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}.Compare(n.config.Promised) < 0
	case raftpb.MsgHeartbeat:
		return m.GetTerm() >= n.hardState.Term && m.GetCommit() > n.storage.terms.last
	}
	return false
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
// Errors: ErrNotLeader, ErrFailed.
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
	n.lazyMirrors = n.lazyMirrors[:0]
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

// Fence makes this member permanently refuse appends and heartbeats from leaders of terms
// below the given term. It never lowers an earlier fence.
//
// Once Fenced returns the given term, no leader of an earlier term can append to this log any more,
// not even after a restart. So the log's end (Status.Last) can then be compared with those of other members.
// To make the fence survive a restart, the log stores it as this member's own term, without a vote. A member that
// restarts with that term ignores all lower terms. Fence costs an fsync.
//
// REQUIRES: Advance was called since the last Step.
func (n *Node) Fence(term uint64) {
	if n.err != nil || term <= n.fence || term > maxNumber {
		return
	}
	n.fence = term
	if state := n.stateToLog(); state.Term != n.loggedState.Term || state.Vote != n.loggedState.Vote {
		n.append(logWrite{number: n.writes.push(nil, nil), state: n.noteLogged(state)})
	}
	// The newest write, or an earlier one, stores the fence's term.
	n.fenceWrite = n.writes.lastNumber
}

// Fenced returns the term of the highest fence that is durable, 0 for none.
func (n *Node) Fenced() uint64 {
	// Writes are numbered. The fence is durable once all pending writes are newer than the fence's write.
	if n.writes.oldest() > n.fenceWrite {
		n.fenceDurable = n.fence
	}
	return n.fenceDurable
}

// stateToLog returns the hard state to persist. A fence above raft's term replaces the term and
// clears the vote, because votes of lower terms no longer matter.
func (n *Node) stateToLog() HardState {
	if n.hardState.Term >= n.fence {
		return n.hardState
	}
	return HardState{Term: n.fence, Commit: n.hardState.Commit}
}

// noteLogged records the hard state that is being passed to the log.
func (n *Node) noteLogged(state HardState) *HardState {
	n.loggedState = state
	return &state
}

// isBelowFence reports whether m comes from a leader that raft would accept, but that the fence refuses. A leader
// below raft's own term is left to raft, whose response makes that leader step down.
func (n *Node) isBelowFence(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgTimeoutNow:
		return m.GetTerm() < n.fence && m.GetTerm() >= n.hardState.Term
	}
	return false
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
	// Drop the unused read-ahead for lagging mirrors, and let the next send include all delayed appends.
	n.storage.tick(n.ticks)
	n.releaseDue = true
	n.chooseLazyMirrors()
	n.sendToDistant()
	// In these two cases the member must not start an election by itself. So its raft gets no ticks, and never reaches
	// the election timeout. A leader still needs ticks for its heartbeats.
	if (n.noElectionTimeout || n.LacksPromised()) && n.role != Leader {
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
