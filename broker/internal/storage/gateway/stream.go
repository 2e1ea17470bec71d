package gateway

import (
	"context"
	"math"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the messages about streams. A stream stores its messages in batches, called chunks.
//
// A Message has general fields whose meaning depends on its kind: n, m, seq, text and numbers. In the messages about
// streams, n holds flags, which are named by their bit positions. A MsgStream is one of four questions to the leader:
//
//	flag   question                                  argument               answer
//	none   describe the stream                       text: a name           NewStreamReply
//	0      search by time                            m: the time            NewSearchReply
//	1      list the stored names (stream_names.go)   none                   NewNamesReply
//	6      how near is retention (stream_lag.go)     numbers: the offsets   NewRetentionReply
//
// A MsgFetch that names a queue asks any replica for chunks. The answer is a run: consecutive chunks of one file. A
// run may be sent in several messages, called pieces.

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
		Kind: MsgReply, n: flagBits(i.HasOffset, i.HasSequence),
		numbers: []uint64{i.First, i.Next, i.LastChunk, uint64(i.Newest), i.Bytes, i.Segments, i.Offset, i.Sequence},
	}
	// The last number is optional: streamInfo reads a missing one as 0.
	if i.Turn > 0 {
		m.numbers = append(m.numbers, i.Turn)
	}
	return m
}

// Stream describes a stream. The result includes the offset and the sequence number that are stored under the
// given consumer's or producer's name. It reflects all earlier submissions.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) Stream(ctx context.Context, q entry.QueueID, name string) (queue.StreamInfo, error) {
	// After an error, m is an empty message, which decodes to zero values.
	m, err := c.callAndWait(ctx, NewStream(q, name))
	return m.streamInfo(), err
}

func (m *Message) streamInfo() queue.StreamInfo {
	var n [9]uint64
	copy(n[:], m.numbers)
	return queue.StreamInfo{
		First: n[0], Next: n[1], LastChunk: n[2], Newest: int64(n[3]), Bytes: n[4], Segments: n[5],
		Offset: n[6], Sequence: n[7], HasOffset: m.flag(0), HasSequence: m.flag(1), Turn: n[8],
	}
}

// NewStreamSearch returns a MsgStream that asks for the first chunk that is not older than the given time, in Unix
// milliseconds. Release 0.4.0 ignores the time, and answers with NewStreamReply.
func NewStreamSearch(q entry.QueueID, since int64) *Message {
	return &Message{Kind: MsgStream, Queue: q, n: flagBits(true), m: uint64(since)}
}

// StreamSearch reads a MsgStream. It returns false if the message asks for no search.
func (m *Message) StreamSearch() (since int64, asks bool) { return int64(m.m), m.flag(0) }

// NewSearchReply answers NewStreamSearch with the two values that SearchStream returns. The field m holds the offset,
// and seq the chunk time. Flag 2 tells the answer apart from NewStreamReply, which uses the flags 0 and 1.
func NewSearchReply(offset uint64, chunkTime int64) *Message {
	return &Message{Kind: MsgReply, n: flagBits(false, false, true), m: offset, seq: uint64(chunkTime)}
}

// SearchStream looks for a stream's first chunk that is not older than the given time. The leader finds only the
// file that holds the chunk, and the replica that reads the file does the rest. So the results are that file's first
// offset, and the lowest chunk time to accept from there on. The caller puts both into a chunks.Query.
//
// Errors: queue.ErrNoQueue; ctx.Err().
func (c *Client) SearchStream(ctx context.Context, q entry.QueueID, since int64) (offset uint64, chunkTime int64, err error) {
	m, err := c.callAndWait(ctx, NewStreamSearch(q, since))
	isSearchReply := m.flag(2) // false after an error, because m is then an empty message
	if isSearchReply {
		return m.m, int64(m.seq), nil
	}
	// A leader of release 0.4.0 has only described the stream. If all chunks are too old, start at the stream's end.
	// Otherwise let the query search by time alone.
	if info := m.streamInfo(); since > info.Newest {
		return info.Next, 0, err
	}
	return 0, since, err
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

// ChunkRequest asks a broker with a replica of the group for a stream's chunks.
type ChunkRequest struct {
	chunks.Query
	// Index is the log index that the replica must have applied before it answers, or 0.
	Index uint64
	// Wait lets the replica wait for a while, if it has no message at the offset yet.
	Wait bool
}

// NewFetchChunks returns a MsgFetch that names a queue. The answer is a MsgFetched. Message.ChunkRequest decodes these
// fields:
//
//	flag 0    Wait
//	flag 1    false; it marks the requests that repair a damaged stream (NewProbe)
//	flag 2    Retained
//	m         Index
//	numbers   Offset, Time, the three fields of Hint, MaxBytes
func NewFetchChunks(g entry.GroupID, call uint64, r ChunkRequest) *Message {
	return &Message{
		Kind: MsgFetch, Group: g, Call: call, Queue: r.Queue, n: flagBits(r.Wait, false, r.Retained), m: r.Index,
		numbers: []uint64{r.Offset, uint64(r.Time), r.Hint.Segment, r.Hint.Slot, r.Hint.Position, uint64(r.MaxBytes)},
	}
}

// ChunkRequest reads a MsgFetch. It returns false if the message asks for bodies instead.
func (m *Message) ChunkRequest() (ChunkRequest, bool) {
	var n [6]uint64
	copy(n[:], m.numbers)
	return ChunkRequest{Index: m.m, Wait: m.flag(0), Query: chunks.Query{
		Queue: m.Queue, Offset: n[0], Time: int64(n[1]), Hint: chunks.Place{Segment: n[2], Slot: n[3], Position: n[4]}, MaxBytes: int(min(n[5], math.MaxInt32)),
		Retained: m.flag(2),
	}}, m.Queue != 0
}

// NewRunPiece returns the piece of an answer that carries run.Data[from:to]. Every piece also says where the run
// lies.
func NewRunPiece(request *Message, run chunks.Run, from, to int) *Message {
	m := NewPiece(request, from, len(run.Data), run.Data[from:to])
	m.numbers = []uint64{run.Segment, run.Slot, run.Position, run.End}
	return m
}

// Run rebuilds a run. m may be any of the run's pieces, and the argument holds the joined bytes of all pieces.
func (m *Message) Run(data []byte) chunks.Run {
	var n [4]uint64
	copy(n[:], m.numbers)
	return chunks.Run{Place: chunks.Place{Segment: n[0], Slot: n[1], Position: n[2]}, End: n[3], Data: data}
}
