package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Monitoring samples the counts of all queues regularly. To skip the idle queues, it first asks the leader which
// queues have changed since its previous sample. This file has that call, MsgChanges.

// Cursor identifies a leader's answer to a MsgChanges. Term is the leader's term, and Question is the call's number
// among the MsgChanges of that term. The zero value stands for no earlier answer.
type Cursor struct{ Term, Question uint64 }

// Changes lists the queues whose counts may have changed since an earlier answer.
type Changes struct {
	Cursor Cursor
	All    bool // any queue may have changed, so Queues is empty
	Queues []entry.QueueID
}

// NewChanges asks which queues have changed after the answer that the cursor identifies.
func NewChanges(since Cursor) *Message {
	return &Message{Kind: MsgChanges, seq: since.Term, m: since.Question}
}

// Cursor reads the cursor of a MsgChanges or of its reply.
func (m *Message) Cursor() Cursor { return Cursor{Term: m.seq, Question: m.m} }

// NewChangesReply answers a MsgChanges. Flag 0 carries Changes.All.
func NewChangesReply(c Changes) *Message {
	return &Message{Kind: MsgReply, seq: c.Cursor.Term, m: c.Cursor.Question, n: flagBits(c.All), numbers: convert[uint64](c.Queues)}
}

// Changes asks the leader which queues have changed since the answer that the cursor identifies. If the call fails,
// all queues count as changed.
func (r Requests) Changes(ctx context.Context, since Cursor) Changes {
	m, err := r.leader.callAndWait(ctx, NewChanges(since))
	if err != nil {
		return Changes{All: true}
	}
	return Changes{Cursor: m.Cursor(), All: m.flag(0), Queues: convert[entry.QueueID](m.numbers)}
}
