package gateway

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file has the call that lists a queue's newest messages without consuming them. A recent-history exchange uses
// the call to read the messages that it has stored.

// NewBrowse asks where a queue's last messages are in the group's log. The argument limit bounds their number.
func NewBrowse(q entry.QueueID, limit int) *Message {
	return &Message{Kind: MsgBrowse, Queue: q, n: uint64(limit)}
}

// BrowseLimit reads a MsgBrowse.
func (m *Message) BrowseLimit() int { return int(m.n) }

// NewBrowseReply answers a MsgBrowse. Each message's place in the log takes three numbers: the index of its entry,
// its offset in that entry, and its size.
func NewBrowseReply(refs []entry.Ref) *Message {
	m := &Message{Kind: MsgReply}
	for _, ref := range refs {
		m.numbers = append(m.numbers, ref.Index, uint64(ref.Offset), uint64(ref.Size))
	}
	return m
}

// Browse returns the references of a queue's last messages, oldest first. The messages stay in the
// queue. A queue that the group does not have counts as empty.
func (r Requests) Browse(ctx context.Context, q entry.QueueID, limit int) (refs []entry.Ref, err error) {
	m, err := r.leader.callAndWait(ctx, NewBrowse(q, limit))
	if err != nil {
		return nil, err
	}
	return m.browsed()
}

// Locate returns where a message's body is now, if its queue has moved since this Client's group, or another one,
// delivered it. The result "found" is false if the queue has not moved, or has lost the message.
func (c *Client) Locate(ctx context.Context, q entry.QueueID, id entry.MessageID) (in entry.GroupID, ref entry.Ref, found bool) {
	if c.Moves.find(q) == nil {
		return 0, ref, false
	}
	request := NewBrowse(q, 1)
	request.Ranges = []entry.Range{{First: id, Last: id}}
	var sent *call
	reply, err := awaitAnswer(ctx, request, func(w *call) {
		sent = w
		c.call(w, nil)
	})
	refs, _ := reply.browsed()
	if err != nil || len(refs) == 0 {
		return 0, ref, false
	}
	return sent.at.Load().Group, refs[0], true
}

// browsed reads the reply to a MsgBrowse.
func (m *Message) browsed() (refs []entry.Ref, err error) {
	for n := range slices.Chunk(m.numbers, 3) {
		if len(n) < 3 {
			return nil, ErrMalformed
		}
		refs = append(refs, entry.Ref{Index: n[0], Offset: uint32(n[1]), Size: uint32(n[2])})
	}
	return refs, nil
}
