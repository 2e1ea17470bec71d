package replicate

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// raft assumes that no member forgets what it has acknowledged. An old copy of a data directory breaks that
// assumption, and so does a disk that ignores fsync. raft would then go on with logs that differ, or wait
// for ever. The checks in this file return an error as soon as a message proves such a loss, and the Node then fails.

var (
	// ErrLostEntries is the failure of a member whose log lacks entries that it once had.
	ErrLostEntries = errors.New("this broker's log has lost entries")
	// ErrDiverged is the failure of a member that has committed entries which its leader lacks.
	ErrDiverged = errors.New("this broker has committed entries that its cluster has lost")
)

// checkForLoss compares a valid message with the local log.
func checkForLoss(v *view, m *raftpb.Message) error {
	switch m.GetType() {
	case raftpb.MsgApp:
		return checkCommitted(v, m)
	case raftpb.MsgAppResp:
		return checkAck(v, m)
	case raftpb.MsgHeartbeat:
		return checkHeartbeat(v, m)
	}
	return nil
}

// checkHeartbeat fails if a heartbeat's commit index lies beyond the log's end. A leader's heartbeat never
// carries a commit index above the last index that this member has acknowledged. So this member must have lost
// entries.
func checkHeartbeat(v *view, m *raftpb.Message) error {
	if last := v.storage.terms.last; m.GetTerm() >= v.hardState.Term && m.GetCommit() > last {
		return fmt.Errorf("%w: leader %x expects it to have entry %d, but the log ends at %d", ErrLostEntries, m.GetFrom(), m.GetCommit(), last)
	}
	return nil
}

// checkAck fails if a mirror acknowledges more entries than this leader has.
func checkAck(v *view, m *raftpb.Message) error {
	if v.role != Leader || m.GetTerm() != v.hardState.Term || m.GetReject() {
		return nil
	}
	if last := v.lastProposed(); m.GetIndex() > last {
		return fmt.Errorf("%w: mirror %x has entry %d, but the log of this leader ends at %d", ErrLostEntries, m.GetFrom(), m.GetIndex(), last)
	}
	return nil
}

// checkCommitted fails if the current leader's append contradicts a committed entry. raft would
// answer such an append with its commit index, which the leader would count as an ack of its own entries.
func checkCommitted(v *view, m *raftpb.Message) error {
	if m.GetTerm() < v.hardState.Term {
		return nil
	}
	commit := min(v.hardState.Commit, v.storage.terms.last)
	theirs, entries := entry.Position{Term: m.GetLogTerm(), Index: m.GetIndex()}, m.GetEntries()
	// Compare the position before the append's entries, and then each entry, as far as this member has committed.
	for theirs.Index <= commit {
		if v.storage.terms.contradicts(theirs) {
			return fmt.Errorf("%w: it has committed the entries up to %d, but leader %x has another entry %d",
				ErrDiverged, commit, m.GetFrom(), theirs.Index)
		}
		if len(entries) == 0 {
			break
		}
		theirs, entries = entry.Position{Term: entries[0].GetTerm(), Index: entries[0].GetIndex()}, entries[1:]
	}
	return nil
}

// checkSnapshot fails if a snapshot would replace committed entries that it doesn't include. The
// snapshot's history says where each of the leader's terms began. So it shows which term the leader has at this
// member's commit index, and that term must match the local entry.
func checkSnapshot(v *view, at entry.Position, history History) error {
	commit := min(v.hardState.Commit, v.storage.terms.last, at.Index)
	// The log has dropped the entries below its floor, so there is no local term to compare.
	if commit < v.storage.terms.floor().Index {
		return nil
	}
	theirs := terms{runs: history, last: at.Index}
	if theirs.contradicts(entry.Position{Term: v.storage.terms.at(commit), Index: commit}) {
		return fmt.Errorf("%w: it has committed the entries up to %d, but the leader's checkpoint has other ones", ErrDiverged, commit)
	}
	return nil
}
