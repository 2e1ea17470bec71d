package replicate

import "go.etcd.io/raft/v3/raftpb"

// fence is a term: a member refuses the leaders of all lower terms. Groups with an ack quorum below the majority need
// fences. Their members compare log positions before an election, to find one that has all confirmed entries. Without
// fences, the old leader could append and confirm more entries after that comparison.
type fence struct {
	view   *view
	writer *logWriter

	term    uint64
	write   uint64 // the number of the write that makes term durable
	durable uint64 // the highest term that is known to be durable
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
	if n.err == nil {
		n.fence.raise(term)
	}
}

// Fenced returns the term of the highest fence that is durable, 0 for none.
func (n *Node) Fenced() uint64 { return n.fence.durableTerm() }

func (f *fence) raise(term uint64) {
	if term <= f.term || term > maxNumber {
		return
	}
	f.term = term
	if state := f.stateToLog(); f.writer.changesTermOrVote(state) {
		f.writer.writeState(state)
	}
	// The newest write, or an earlier one, stores the fence's term.
	f.write = f.writer.pending.lastNumber
}

func (f *fence) durableTerm() uint64 {
	// Writes are numbered. The fence is durable once all pending writes are newer than the fence's write.
	if f.writer.pending.oldest() > f.write {
		f.durable = f.term
	}
	return f.durable
}

// isAhead reports whether the fence is above raft's term.
func (f *fence) isAhead() bool { return f.view.hardState.Term < f.term }

// stateToLog returns the hard state to persist. A fence above raft's term replaces the term and
// clears the vote, because votes of lower terms no longer matter.
func (f *fence) stateToLog() HardState {
	if !f.isAhead() {
		return f.view.hardState
	}
	return HardState{Term: f.term, Commit: f.view.hardState.Commit}
}

// refuses reports whether m comes from a leader that raft would accept, but that the fence refuses. A leader
// below raft's own term is left to raft, whose response makes that leader step down.
func (f *fence) refuses(m *raftpb.Message) bool {
	switch m.GetType() {
	case raftpb.MsgApp, raftpb.MsgHeartbeat, raftpb.MsgTimeoutNow:
		return m.GetTerm() < f.term && m.GetTerm() >= f.view.hardState.Term
	}
	return false
}
