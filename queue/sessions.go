package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// sessionTable owns the records of the gateways' sessions. A gateway resends its submissions to each new leader, so the
// table remembers which ones were applied, and which of their ops were refused.
type sessionTable struct {
	current *currentEntry

	byID map[entry.SessionID]*session
	// recipients are the sessions of gateways that may have been given messages.
	recipients map[entry.SessionID]struct{}
}

// session is the machine's record of a gateway's session.
type session struct {
	seq     uint64   // sequence number of the session's last submission
	seen    int64    // batch time of that submission
	refused refusals // which of its publishes were refused
}

func newSessionTable(current *currentEntry) sessionTable {
	return sessionTable{current: current, byID: map[entry.SessionID]*session{}, recipients: map[entry.SessionID]struct{}{}}
}

// accept reports whether a submission is new, and records its sequence number if so. Session 0 is the leader
// itself, whose submissions always count as new.
func (st *sessionTable) accept(id entry.SessionID, seq uint64) bool {
	if id == 0 {
		return true
	}
	s := st.byID[id]
	if s == nil {
		st.byID[id] = &session{seq: seq, seen: st.current.now}
		return true
	}
	if seq <= s.seq {
		return false
	}
	s.seq, s.seen = seq, st.current.now
	return true
}

// refuse reports in fx that an op was refused. It also records the refusal in the session, so that a repeated
// submission reports it again. ordinal is the op's position in its submission.
func (st *sessionTable) refuse(ordinal int, op *Op, why Code, fx *Effects) {
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: why})
	st.rememberRefusal(ordinal)
}

// rememberRefusal only records in the session that the op at this position was refused.
func (st *sessionTable) rememberRefusal(ordinal int) {
	if s := st.byID[st.current.batch.Session]; s != nil {
		s.refused.add(st.current.batch.Seq, uint32(ordinal))
	}
}

// restore reads the sessions from a checkpoint.
func (st *sessionTable) restore(in *blockReader) {
	previous := uint64(0)
	for range in.uvarint() {
		id := in.uint64()
		one := &session{seq: in.uvarint(), seen: in.time()}
		one.refused.restore(in, one.seq)
		if in.failed() || id <= previous {
			in.fail("session")
			return
		}
		st.byID[entry.SessionID(id)], previous = one, id
	}
}

func (st *sessionTable) restoreRecipients(in *blockReader) {
	previous := entry.SessionID(0)
	for i := range in.uvarint() {
		id := entry.SessionID(in.uint64())
		if in.failed() || (i > 0 && id <= previous) {
			in.fail("recipient")
			return
		}
		st.recipients[id], previous = struct{}{}, id
	}
}
