package replicate

import (
	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A standby is a learner that stores its group's log, but must apply it only up to a limit that the Node's owner sets.
// Holding back the committed entries would not be enough, because a restart replays the log up to the stored commit
// index. So the Node lowers the commit index in each message before raft sees it. Neither a replay nor a checkpoint can
// then pass the limit.

// limitCommit lowers the commit index in a leader's message to Config.CommitLimit.
func (n *Node) limitCommit(m *raftpb.Message) {
	if n.config.CommitLimit != nil && m.GetCommit() > 0 {
		commit := min(m.GetCommit(), n.config.CommitLimit())
		m.Commit = &commit
	}
}

// Stores reports whether this member's disk has the log up to a position that the group has committed.
func (n *Node) Stores(committed entry.Position) bool {
	if n.err != nil || n.writer.isInstalling() || committed.Index > n.writer.durable() {
		return false
	}
	// Above the local commit index, the log may hold another leader's entry at that index. So the terms must match.
	return committed.Index <= n.hardState.Commit || n.storage.terms.at(committed.Index) == committed.Term
}

// CommitTo raises a follower's commit index to a position that the group has committed. The owner calls it after raising
// the limit, because the leader may never send its commit index again. It does nothing unless the log has that position.
func (n *Node) CommitTo(committed entry.Position) {
	if n.role == Leader || committed.Index <= n.hardState.Commit || !n.Stores(committed) {
		return
	}
	defer n.recoverRaft(&n.err)
	n.appendNothing(committed, committed.Index)
}

// appendNothing passes raft an empty append after a committed position, as if the current leader had sent it. raft
// then raises its commit index to the given one, and acknowledges the position to the leader.
func (n *Node) appendNothing(after entry.Position, commit uint64) {
	status := n.raft.BasicStatus()
	box := &messageBox{
		kind: raftpb.MsgApp, to: n.id, from: status.Lead, term: status.HardState.GetTerm(),
		logTerm: after.Term, index: after.Index, commit: commit,
	}
	n.dirty = true
	_ = n.raft.Step(box.message()) // raft refuses only responses and local messages.
}

// StoreCommit hands the commit index to the log now, instead of with the next entries. When a checkpoint replaces the
// log, the entries above the stored commit index are discarded. A standby calls StoreCommit first to keep the entries
// that it has applied.
func (n *Node) StoreCommit() {
	if n.err == nil {
		n.writer.writeState(n.fence.stateToLog())
	}
}
