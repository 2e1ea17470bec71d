package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// AsksForNames reads a MsgStream.
func (m *Message) AsksForNames() bool { return m.flag(1) }

// NewNamesReply is like NewStreamReply, and adds the result of queue.Machine.StreamNames.
func NewNamesReply(info queue.StreamInfo, names []chunks.Named) *Message {
	m := NewStreamReply(info)
	m.text = string((&chunks.Part{Names: names}).Append(nil))
	return m
}

// StreamNames describes a stream, and lists its stored offsets and producers.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (r Requests) StreamNames(ctx context.Context, q entry.QueueID) (queue.StreamInfo, []chunks.Named, error) {
	m, err := r.leader.callAndWait(ctx, &Message{Kind: MsgStream, Queue: q, n: flagBits(false, true)})
	if err != nil {
		return queue.StreamInfo{}, nil, err
	}
	part, err := chunks.ParsePart([]byte(m.text))
	return m.streamInfo(), part.Names, err
}
