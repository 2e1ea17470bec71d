package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Cursor identifies a leader's answer to a MsgChanges. The zero value stands for no earlier answer.
type Cursor struct{ Term, Question uint64 }

// Changes lists the queues whose counts may have changed since an earlier answer.
type Changes struct {
	Cursor Cursor
	All    bool // the leader can't tell
	Queues []entry.QueueID
}

// NewChanges asks for Changes.
func NewChanges(since Cursor) *Message {
	return &Message{Kind: MsgChanges, seq: since.Term, m: since.Question}
}

// Cursor reads a MsgChanges.
func (m *Message) Cursor() Cursor { return Cursor{Term: m.seq, Question: m.m} }

// NewChangesReply answers a MsgChanges.
func NewChangesReply(c Changes) *Message {
	return &Message{Kind: MsgReply, seq: c.Cursor.Term, m: c.Cursor.Question, n: flagBits(c.All), numbers: convert[uint64](c.Queues)}
}

// Changes asks the leader which queues have changed since its earlier answer. Without an answer, all queues
// count as changed.
func (r Requests) Changes(ctx context.Context, since Cursor) Changes {
	m, err := r.leader.callAndWait(ctx, NewChanges(since))
	if err != nil {
		return Changes{All: true}
	}
	return Changes{Cursor: m.Cursor(), All: m.flag(0), Queues: convert[entry.QueueID](m.numbers)}
}
