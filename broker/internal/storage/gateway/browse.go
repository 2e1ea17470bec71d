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
	for n := range slices.Chunk(m.numbers, 3) {
		if len(n) < 3 {
			return nil, ErrMalformed
		}
		refs = append(refs, entry.Ref{Index: n[0], Offset: uint32(n[1]), Size: uint32(n[2])})
	}
	return refs, nil
}
