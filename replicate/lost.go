package replicate

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// raft assumes that no member forgets what it has acknowledged. An old copy of a data directory breaks that
// assumption, and so does a disk that ignores fsync. raft would then go on with logs that differ, or wait
// for ever. The checks in this file fail the Node instead, as soon as a message proves such a loss.

var (
	// ErrLostEntries is the failure of a member whose log lacks entries that it once had.
	ErrLostEntries = errors.New("this broker's log has lost entries")
	// ErrDiverged is the failure of a member that has committed entries which its leader lacks.
	ErrDiverged = errors.New("this broker has committed entries that its cluster has lost")
)

// checkHeartbeat fails the Node if a heartbeat's commit index lies beyond the log's end. A leader's heartbeat never
// carries a commit index above the last index that this member has acknowledged. So this member must have lost
// entries.
func (n *Node) checkHeartbeat(m *raftpb.Message) error {
	if last := n.storage.terms.last; m.GetTerm() >= n.hardState.Term && m.GetCommit() > last {
		return n.fail(fmt.Errorf("%w: leader %x expects it to have entry %d, but the log ends at %d", ErrLostEntries, m.GetFrom(), m.GetCommit(), last))
	}
	return nil
}

// checkAck fails a leader if a mirror acknowledges more entries than the leader has.
func (n *Node) checkAck(m *raftpb.Message) error {
	if n.role != Leader || m.GetTerm() != n.hardState.Term || m.GetReject() {
		return nil
	}
	// n.proposed counts the entries that raft has appended, but that are not handed to the log yet.
	if last := n.storage.terms.last + n.proposed; m.GetIndex() > last {
		return n.fail(fmt.Errorf("%w: mirror %x has entry %d, but the log of this leader ends at %d", ErrLostEntries, m.GetFrom(), m.GetIndex(), last))
	}
	return nil
}

// checkCommitted fails the Node if the current leader's append contradicts a committed entry. raft would
// answer such an append with its commit index, which the leader would count as an ack of its own entries.
func (n *Node) checkCommitted(m *raftpb.Message) error {
	if m.GetTerm() < n.hardState.Term {
		return nil
	}
	commit := min(n.hardState.Commit, n.storage.terms.last)
	theirs, entries := entry.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}, m.GetEntries()
	// Compare the position before the append's entries, and then each entry, as far as this member has committed.
	for theirs.Index <= commit {
		if n.storage.terms.contradicts(theirs) {
			return n.fail(fmt.Errorf("%w: it has committed the entries up to %d, but leader %x has another entry %d",
				ErrDiverged, commit, m.GetFrom(), theirs.Index))
		}
		if len(entries) == 0 {
			break
		}
		theirs, entries = entry.Position{Term: entries[0].GetTerm(), Index: entries[0].GetIndex()}, entries[1:]
	}
	return nil
}

// checkSnapshot fails the Node if a snapshot would replace committed entries that it doesn't include. The
// snapshot's history says where each of the leader's terms began. So it shows which term the leader has at this
// member's commit index, and that term must match the local entry.
func (n *Node) checkSnapshot(at entry.Position, history History) error {
	commit := min(n.hardState.Commit, n.storage.terms.last, at.Index)
	// The log has dropped the entries below its floor, so there is no local term to compare.
	if commit < n.storage.terms.floor().Index {
		return nil
	}
	theirs := terms{runs: history, last: at.Index}
	if theirs.contradicts(entry.Position{Term: n.storage.terms.at(commit), Index: commit}) {
		return n.fail(fmt.Errorf("%w: it has committed the entries up to %d, but the leader's checkpoint has other ones", ErrDiverged, commit))
	}
	return nil
}
