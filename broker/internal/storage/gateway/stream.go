package gateway

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A MsgStream is one of four questions to the leader about a stream. A flag in Message.n says which:
//
//	flag            question                                  argument               answer
//	none            describe the stream                       text: a name           NewStreamReply
//	searchFlag      search by time                            m: the time            NewSearchReply
//	namesFlag       list the stored names (stream_names.go)   none                   NewNamesReply
//	retentionFlag   how near is retention (stream_lag.go)     numbers: the offsets   NewRetentionReply

// These are positions of bits in Message.n.
const (
	searchFlag = 0
	namesFlag  = 1
	// searchReplyFlag tells NewSearchReply apart from NewStreamReply, which uses the flags 0, 1 and 3.
	searchReplyFlag = 2
)

// NewStream asks the leader for a stream's queue.StreamInfo. The name selects a consumer's stored offset, or a
// producer's sequence number.
func NewStream(q entry.QueueID, name string) *Message {
	return &Message{Kind: MsgStream, Queue: q, text: name}
}

// StreamName reads a MsgStream.
func (m *Message) StreamName() string { return m.text }

// NewStreamReply answers a MsgStream with a description of the stream. streamInfo decodes it.
func NewStreamReply(i queue.StreamInfo) *Message {
	m := &Message{
		Kind: MsgReply, n: flagBits(i.HasOffset, i.HasSequence, false, i.LacksRoom),
		numbers: []uint64{i.First, i.Next, i.LastChunk, uint64(i.Newest), i.Bytes, i.Segments, i.Offset, i.Sequence},
	}
	// The turn is optional: streamInfo reads a missing one as 0. The jumps follow it, each as two offsets.
	if i.Turn > 0 || i.Jumps != "" {
		m.numbers = append(m.numbers, i.Turn)
	}
	for first, next := range i.Jumps.All() {
		m.numbers = append(m.numbers, first, next)
	}
	return m
}

// Stream describes a stream. The result includes the offset and the sequence number that are stored under the
// given consumer's or producer's name. It reflects all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) Stream(ctx context.Context, q entry.QueueID, name string) (queue.StreamInfo, error) {
	// After an error, m is an empty message, which decodes to zero values.
	m, err := c.Here.leader.callAndWait(ctx, NewStream(q, name))
	return m.streamInfo(), err
}

func (m *Message) streamInfo() queue.StreamInfo {
	var n [9]uint64
	var jumps chunks.Jumps
	for rest := m.numbers[copy(n[:], m.numbers):]; len(rest) >= 2; rest = rest[2:] {
		jumps = jumps.With(rest[0], rest[1])
	}
	return queue.StreamInfo{
		First: n[0], Next: n[1], LastChunk: n[2], Newest: int64(n[3]), Bytes: n[4], Segments: n[5],
		Offset: n[6], Sequence: n[7], HasOffset: m.flag(0), HasSequence: m.flag(1), Turn: n[8],
		LacksRoom: m.flag(3), Jumps: jumps,
	}
}

// NewStreamSearch returns a MsgStream that asks for the first chunk that is not older than the given time, in Unix
// milliseconds.
func NewStreamSearch(q entry.QueueID, since int64) *Message {
	return &Message{Kind: MsgStream, Queue: q, n: 1 << searchFlag, m: uint64(since)}
}

// StreamSearch reads a MsgStream. It returns false if the message asks for no search.
func (m *Message) StreamSearch() (since int64, asks bool) { return int64(m.m), m.flag(searchFlag) }

// NewSearchReply answers NewStreamSearch with the two values that SearchStream returns.
func NewSearchReply(offset uint64, chunkTime int64) *Message {
	return &Message{Kind: MsgReply, n: 1 << searchReplyFlag, m: offset, seq: uint64(chunkTime)}
}

// SearchStream looks for a stream's first chunk that is not older than the given time. The leader finds only the
// file that holds the chunk, and the replica that reads the file does the rest. So the results are that file's first
// offset, and the lowest chunk time to accept from there on. The caller puts both into a chunks.Query.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) SearchStream(ctx context.Context, q entry.QueueID, since int64) (offset uint64, chunkTime int64, err error) {
	m, err := c.Here.leader.callAndWait(ctx, NewStreamSearch(q, since))
	return m.m, int64(m.seq), err // After an error, m is an empty message.
}

// NewStreamAcks returns a MsgCredit that reports n acks of a stream's consumer, in the field m. See CountStreamAcks.
func NewStreamAcks(id queue.ConsumerID, n uint64) *Message {
	return &Message{Kind: MsgCredit, Consumer: queue.Consumer{ID: id}, m: n}
}

// StreamAcks reads a MsgCredit.
func (m *Message) StreamAcks() uint64 { return m.m }

// CountStreamAcks lets the leader count n acks of a stream's consumer. Unlike a queue's acks, they are not in the log.
func (c *Client) CountStreamAcks(id queue.ConsumerID, n uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.consumers.all[id] != nil && c.mu.err == nil {
		c.toLeader(NewStreamAcks(id, n))
	}
}
