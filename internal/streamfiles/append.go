package streamfiles

import (
	"errors"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// One goroutine, the writer, appends new chunks to the files. Each write opens the segment and its index, which
// costs far more than appending a small chunk to the write-ahead log. So if a write for the stream is still waiting,
// a new chunk joins that write. The further the writer is behind, the less each chunk costs. Writing through files
// that stay open would need two descriptors for each stream, and still two system calls for each chunk.

const (
	// maxJoined bounds the bytes of a write with several chunks. Beyond it, copying saves little.
	maxJoined = 64 << 10
	// smallChunk is the size in bytes up to which a chunk may be copied out of a larger buffer.
	smallChunk = 4 << 10
)

// appendJob writes consecutive chunks to the end of a segment. Copy.mu guards it until the writer begins it.
type appendJob struct {
	queue   entry.QueueID
	run     chunks.Run
	segment chunks.Segment // as it is after the write
	// parkedBytes is the size of the chunks, if the job waits for room.
	parkedBytes int
	// isInLog is set if the job waits for room, and has given up its chunks: see no_room.go.
	isInLog bool
}

// newAppendJob returns the job for one chunk. The segment already counts that chunk, as its last one.
func newAppendJob(q entry.QueueID, segment chunks.Segment, chunk chunks.Chunk) *appendJob {
	at := chunks.Place{Segment: segment.First, Slot: segment.Chunks - 1, Position: segment.Bytes - uint64(len(chunk))}
	return &appendJob{queue: q, run: chunks.Run{Place: at, Data: chunk}, segment: segment}
}

// enqueueChunk adds a chunk to its stream's waiting job, or to a new one. REQUIRES: mu held.
func (c *Copy) enqueueChunk(change chunks.Change) {
	segment, chunk := change.Segment, change.Chunk
	job := c.mu.joinable[change.Queue]
	if job != nil && job.segment.First == segment.First && len(job.run.Data)+len(chunk) <= maxJoined {
		// pending counts the capacity of the jobs' buffers, which the append may change.
		c.mu.pending -= cap(job.run.Data)
		job.run.Data = append(job.run.Data, chunk...)
		c.mu.pending += cap(job.run.Data)
		job.segment = segment
		chunk.Recycle()
		return
	}
	if c.mu.pending > maxPending/4 { // shrink allocates, so it runs only while the writer is behind.
		chunk = shrink(chunk)
	}
	next := newAppendJob(change.Queue, segment, chunk)
	c.mu.pending += cap(chunk)
	c.mu.joinable[change.Queue] = next
	c.addJob(func() error { return c.appendChunks(next) })
}

// shrink copies a small chunk out of its large buffer, and gives that buffer back to its pool. A waiting chunk
// counts with its whole buffer, so a few dozen small ones could otherwise reach maxPending, the limit on the memory
// of waiting chunks at which Apply blocks.
func shrink(chunk chunks.Chunk) chunks.Chunk {
	if len(chunk) > smallChunk || cap(chunk) <= smallChunk {
		return chunk
	}
	small := slices.Clone(chunk)
	chunk.Recycle()
	return small
}

// appendChunks runs a job.
func (c *Copy) appendChunks(job *appendJob) error {
	c.mu.Lock()
	if c.mu.joinable[job.queue] == job {
		delete(c.mu.joinable, job.queue) // No chunk may join a write that has begun.
	}
	followsParked := len(c.mu.parked.appends[job.queue]) > 0
	c.mu.Unlock()

	defer c.endPending(cap(job.run.Data))
	if followsParked {
		c.park(job, nil)
		return nil
	}
	err := c.writeChunks(job)
	if errors.Is(err, ErrNoRoom) {
		c.park(job, err)
		return nil
	}
	return err
}

func (c *Copy) endPending(size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.pending > maxPending {
		c.progress.Broadcast() // Wake a blocked Apply now, and not only after the writer's other jobs.
	}
	c.mu.pending -= size
}

// writeChunks writes a job's chunks, and lets readers see them. After ErrNoRoom, the job still has its chunks.
func (c *Copy) writeChunks(job *appendJob) error {
	run := job.run
	path := c.dir.path(segmentKey{job.queue, run.Segment})
	err := c.appendAt(path+segmentSuffix, run.Data, run.Position)
	if err == nil {
		err = c.appendAt(path+indexSuffix, appendRecords(nil, run), run.Slot*recordSize)
	}
	if errors.Is(err, ErrNoRoom) {
		return err
	}
	c.parities.add(path, job.segment, run)
	chunks.Chunk(run.Data).Recycle()
	job.run.Data = nil // The writer keeps the job until its whole list is done, and must not keep the buffer alive.

	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stream(job.queue)
	// After any failed write, also an earlier one, readers get no further chunks.
	if err == nil && c.mu.err == nil {
		s.Put(job.segment)
		c.wake(job.queue)
	}
	return err
}
