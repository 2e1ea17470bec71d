package replicate

import (
	"slices"

	"go.etcd.io/raft/v3/raftpb"
)

// Envelope is a message for one or several members.
type Envelope struct {
	To []uint64
	// Message is sent to each member in Envelope.To. Ignore the message's own To field.
	Message *raftpb.Message
}

// Coalesce puts messages into envelopes. Identical appends or heartbeats to several mirrors share an
// envelope, which is encoded and published once. Each member's messages stay in order. To save
// allocations, pass the previous call's result as dst, after cutting it to length 0.
//
// Two appends with the same term, index and entry count hold the same entries (log matching: Raft,
// figure 3). If their commit indexes differ, all mirrors get the higher one. That is safe because a
// mirror never commits beyond the entries it has.
func Coalesce(dst []Envelope, messages []*raftpb.Message) []Envelope {
	for _, m := range messages {
		if i := joinableEnvelope(dst, m); i >= 0 {
			e := &dst[i]
			e.To = append(e.To, m.GetTo())
			if m.GetCommit() > e.Message.GetCommit() {
				e.Message = m
			}
			continue
		}
		// Add an envelope. Reslicing keeps the one from an earlier call, so that its slice To can be reused.
		if len(dst) < cap(dst) {
			dst = dst[:len(dst)+1]
		} else {
			dst = append(dst, Envelope{})
		}
		e := &dst[len(dst)-1]
		e.To, e.Message = append(e.To[:0], m.GetTo()), m
	}
	return dst
}

// joinableEnvelope returns the index of the envelope that m can join without overtaking another
// message for the same member, or -1 if there is none.
func joinableEnvelope(envelopes []Envelope, m *raftpb.Message) int {
	if m.GetType() != raftpb.MsgApp && m.GetType() != raftpb.MsgHeartbeat {
		return -1
	}
	for i := len(envelopes) - 1; i >= 0; i-- {
		e := &envelopes[i]
		if slices.Contains(e.To, m.GetTo()) {
			return -1
		}
		if len(e.To) < maxRecipients && alike(e.Message, m) {
			return i
		}
	}
	return -1
}

// alike reports whether two appends or heartbeats may share an envelope. Heartbeats need the same commit index,
// because a mirror accepts a heartbeat's commit index without comparing its log with the leader's.
func alike(a, b *raftpb.Message) bool {
	if a.GetType() != b.GetType() || a.GetFrom() != b.GetFrom() || a.GetTerm() != b.GetTerm() {
		return false
	}
	if a.GetType() == raftpb.MsgHeartbeat {
		return a.GetCommit() == b.GetCommit() && string(a.GetContext()) == string(b.GetContext())
	}
	return a.GetIndex() == b.GetIndex() && a.GetLogTerm() == b.GetLogTerm() && len(a.GetEntries()) == len(b.GetEntries())
}
