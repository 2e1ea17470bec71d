package replicate

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
)

// errMessage is returned by Step for a message that no correct member would send.
var errMessage = errors.New("replicate: invalid message")

// maxNumber is higher than any real term or index. Larger numbers are rejected, because raft adds to
// terms and indexes without checking for an overflow.
const maxNumber = 1 << 62

// checkMessage validates a message from another broker before raft sees it. raft trusts its input, and panics if a
// message is inconsistent with itself, or with the local log. checkForLoss looks for the latter.
func checkMessage(m *raftpb.Message, self uint64) error {
	switch {
	case m == nil:
		return fmt.Errorf("%w: the message is nil", errMessage)
	case m.GetTo() != self:
		return fmt.Errorf("%w: the recipient is member %x, but this is member %x", errMessage, m.GetTo(), self)
	case m.GetFrom() == 0 || m.GetFrom() == self:
		return fmt.Errorf("%w: the sender %x is zero or this member itself", errMessage, m.GetFrom())
	case m.GetTerm() == 0:
		return fmt.Errorf("%w: the term is missing", errMessage)
	case max(m.GetTerm(), m.GetIndex(), m.GetRejectHint()) > maxNumber:
		return fmt.Errorf("%w: term %d, index %d or reject hint %d is too large", errMessage, m.GetTerm(), m.GetIndex(), m.GetRejectHint())
	}
	switch m.GetType() {
	case raftpb.MsgApp:
		return checkEntries(m)
	case raftpb.MsgHeartbeatResp:
		// A context is empty, or the 8-byte number of a ReadIndex request, or unsolicitedContext, which marks a
		// response that a mirror has sent without a heartbeat (AskLeader).
		if size := len(m.GetContext()); size != 0 && size != 8 && string(m.GetContext()) != unsolicitedContext {
			return fmt.Errorf("%w: heartbeat response with a context of %d bytes", errMessage, size)
		}
	}
	if !betweenMembers(m.GetType()) {
		return fmt.Errorf("%w: unexpected type %v", errMessage, m.GetType())
	}
	return nil
}

// checkEntries checks Raft's log properties in an append: the indexes are consecutive, and the terms
// never decrease and never exceed the sender's term.
func checkEntries(m *raftpb.Message) error {
	index, term := m.GetIndex(), m.GetLogTerm()
	for _, e := range m.GetEntries() {
		index++
		if e.GetIndex() != index || e.GetTerm() < term || e.GetTerm() == 0 || e.GetTerm() > m.GetTerm() {
			return fmt.Errorf("%w: an entry has term %d and index %d; want index %d and a nonzero term from %d (the previous entry's) to %d (the leader's)",
				errMessage, e.GetTerm(), e.GetIndex(), index, term, m.GetTerm())
		}
		if e.GetType() < raftpb.EntryNormal || e.GetType() > raftpb.EntryConfChangeV2 {
			return fmt.Errorf("%w: the entry with term %d and index %d has the unknown type %d", errMessage, e.GetTerm(), e.GetIndex(), e.GetType())
		}
		term = e.GetTerm()
	}
	return nil
}
