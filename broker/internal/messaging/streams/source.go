package streams

import (
	"context"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Source is one stream, as this broker reaches it.
type Source struct {
	Queue  *topology.Queue
	Leader Leader
	// FormatLevel is the cluster's format level.
	FormatLevel uint64
	// Open returns a reader that begins at an offset, and not before a time in milliseconds of the Unix epoch.
	Open func(g entry.GroupID, q entry.QueueID, offset uint64, since int64) Reader
}

// Leader is the part of a gateway.Client that streams need. Its methods wait for the group's leader.
type Leader interface {
	// Stream describes a stream, with what the stream has stored under a consumer's name.
	Stream(ctx context.Context, q entry.QueueID, name string) (queue.StreamInfo, error)
	SearchStream(ctx context.Context, q entry.QueueID, since int64) (offset uint64, chunkTime int64, err error)
	SubmitAndWait(ctx context.Context, ops []byte) (raftgroup.Outcome, error)
}

// Reader reads a stream's chunks in order, for one goroutine: see bodies.StreamReader.
type Reader interface {
	// Await waits until Read will probably return a chunk. It fails only when ctx ends.
	Await(ctx context.Context) error
	// Read returns the next chunks, or none if it would have to wait. An error means that they are lost.
	Read(ctx context.Context, buffer []byte) ([]byte, error)
	// End returns an offset that the stream had reached at the last Read.
	End() uint64
	// Rewind makes the reader continue with the chunk that has the offset.
	Rewind(offset uint64)
}

// Resolve turns a start such as "next" or "last" into an offset. For a start by timestamp, the leader may know only an
// earlier offset, the first of the file that holds the wanted chunk. The result then keeps the kind StartTime: a Reader
// begins at its Offset, and skips the chunks that are older than its Time. Resolve asks the leader, because this
// broker's replica may lag.
func (s Source) Resolve(ctx context.Context, start queueargs.StreamStart) (queueargs.StreamStart, error) {
	switch start.Kind {
	case queueargs.StartOffset:
		return start, nil
	case queueargs.StartTime:
		offset, chunkTime, err := s.Leader.SearchStream(ctx, s.Queue.ID, start.Time)
		if chunkTime == 0 { // The leader has found the exact offset.
			start.Kind = queueargs.StartOffset
		}
		return queueargs.StreamStart{Kind: start.Kind, Offset: offset, Time: chunkTime}, err
	}
	info, err := s.Leader.Stream(ctx, s.Queue.ID, "")
	if start.Kind == queueargs.StartLast {
		return queueargs.StreamStart{Kind: queueargs.StartOffset, Offset: info.LastChunk}, err
	}
	return queueargs.StreamStart{Kind: queueargs.StartOffset, Offset: info.Next}, err
}

// locateTime bounds the search for a time, because a Reader would wait for a deleted stream for ever.
const locateTime = 10 * time.Second

// locate returns the exact offset of a start by timestamp, by reading the first chunk that is not older than the
// timestamp. If it can't read that chunk, it returns an earlier offset.
func (s Source) locate(ctx context.Context, start queueargs.StreamStart, info queue.StreamInfo) uint64 {
	ctx, cancel := context.WithTimeout(ctx, locateTime)
	defer cancel()
	reader := s.Open(s.Queue.Group, s.Queue.ID, start.Offset, start.Time)
	for reader.End() < info.Next && reader.Await(ctx) == nil {
		run, err := reader.Read(ctx, nil)
		if err != nil {
			break
		}
		if len(run) > 0 {
			return chunks.Chunk(run).First()
		}
	}
	return max(start.Offset, info.First)
}

// rereads bounds the attempts to get a chunk again. Each may ask another broker.
const rereads = 20

// Reread returns the message or the whole chunk at an offset, and the size of the buffer that the result keeps in
// memory. The result is nil if the stream no longer has that offset.
func (s Source) Reread(ctx context.Context, offset uint64, wholeChunk bool) (stored []byte, kept int, err error) {
	reader := s.Open(s.Queue.Group, s.Queue.ID, offset, 0)
	var run []byte
	for attempt := 0; len(run) == 0 && attempt < rereads && ctx.Err() == nil; attempt++ {
		if run, err = reader.Read(ctx, nil); err != nil {
			return nil, 0, err
		}
	}
	if len(run) == 0 {
		return nil, 0, nil
	}
	c, _ := chunks.Split(run)
	if wholeChunk && c.First() == offset {
		return c.Delivered(), cap(run), nil
	}
	// Only the first message from the offset on can be the wanted one.
	for found, stored := range c.Messages(offset) {
		if found == offset && !wholeChunk {
			return stored, cap(run), nil
		}
		break
	}
	return nil, 0, nil
}
