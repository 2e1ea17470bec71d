package gateway

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// NewBrowse asks where the contents of a queue's last messages are, for at most limit messages.
func NewBrowse(q entry.QueueID, limit int) *Message {
	return &Message{Kind: MsgBrowse, Queue: q, n: uint64(limit)}
}

// BrowseLimit reads a MsgBrowse.
func (m *Message) BrowseLimit() int { return int(m.n) }

// NewBrowseReply answers a MsgBrowse.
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
	for n := range slices.Chunk(m.numbers, 3) {
		if len(n) < 3 {
			return nil, ErrMalformed
		}
		refs = append(refs, entry.Ref{Index: n[0], Offset: uint32(n[1]), Size: uint32(n[2])})
	}
	return refs, err
}
