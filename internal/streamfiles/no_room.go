package streamfiles

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// An append that a full disk refuses has harmed nothing, and the log still has its chunks. So it is parked in memory,
// and tried again. Meanwhile Sync fails, so no checkpoint lets the log drop those chunks, and the disk alarm keeps
// publishers from adding more. If the broker stopped instead, its next start would fail at the same chunk, and nobody
// could consume a queue or delete a stream to make room.
//
// A backlog can be larger than the memory. So beyond maxParked, an append keeps only its place. Once the appends before it
// are written, a replay of the log makes its chunks again.

const (
	// maxParked bounds the bytes of a group's parked chunks.
	maxParked = 32 << 20
	// parkedRetry is the pause between two attempts to write the parked chunks.
	parkedRetry = time.Second
)

// ErrNoRoom is returned while the disk has no bytes or inodes for some chunks. It is not final.
var ErrNoRoom = errors.New("a stream's messages wait for room")

// markNoRoom adds ErrNoRoom to the error of a full disk. It is not for the error of a sync or a close, after which
// earlier writes may be lost.
func markNoRoom(err error) error {
	if files.IsFull(err) {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// parked holds the appends that wait for room. Only the writer changes the appends, with Copy.mu held.
type parked struct {
	appends map[entry.QueueID][]*appendJob // oldest first; Invariant: no list is empty, and isInLog is set only at its end
	bytes   int
	why     error       // the latest refusal
	timer   *time.Timer // queues the next attempt; nil if it is not set
}

// err returns the latest refusal, or nil if nothing is parked.
func (p *parked) err() error {
	if len(p.appends) == 0 {
		return nil
	}
	return p.why
}

// drop forgets some of a stream's appends.
func (p *parked) drop(q entry.QueueID, isDone func(*appendJob) bool) {
	if len(p.appends[q]) == 0 {
		return
	}
	p.appends[q] = slices.DeleteFunc(p.appends[q], func(job *appendJob) bool {
		if !isDone(job) {
			return false
		}
		p.bytes -= job.parkedBytes
		return true
	})
	if len(p.appends[q]) == 0 {
		delete(p.appends, q)
	}
}

// keepOnly forgets the appends to all segments that a later checkpoint doesn't have.
func (p *parked) keepOnly(later Streams) {
	for q := range p.appends {
		p.drop(q, func(job *appendJob) bool {
			kept, there := segmentOf(later, segmentKey{q, job.segment.First})
			return !there || kept.Oldest != job.segment.Oldest
		})
	}
}

// add appends a job to its stream's list. If the job is too much for the memory and may be left in the log, add drops its
// chunks. It then joins it to its predecessor, so that a segment needs only one such job.
func (p *parked) add(job *appendJob, mayLeaveInLog bool) {
	jobs, size := p.appends[job.queue], len(job.run.Data)
	followsInLog := len(jobs) > 0 && jobs[len(jobs)-1].isInLog
	if !followsInLog && (!mayLeaveInLog || p.bytes+size <= maxParked) {
		job.run.Data, job.parkedBytes = slices.Clone(job.run.Data), size // The buffer may be far larger than its chunks.
		p.bytes += size
	} else {
		job.run.Data, job.isInLog = nil, true
	}
	if followsInLog && jobs[len(jobs)-1].segment.First == job.segment.First {
		jobs[len(jobs)-1].segment = job.segment
		return
	}
	base.Put(&p.appends, job.queue, append(jobs, job))
}

// takeFromLog reports whether a replayed chunk is the next one that its stream waits for. If so, the chunk gets a job of
// its own at the front of the list.
func (p *parked) takeFromLog(next *appendJob) bool {
	jobs := p.appends[next.queue]
	if len(jobs) == 0 || !jobs[0].isInLog || jobs[0].run.Place != next.run.Place || jobs[0].segment.Oldest != next.segment.Oldest {
		return false
	}
	jobs[0].run.Slot, jobs[0].run.Position = next.segment.Chunks, next.segment.Bytes
	if next.segment.Bytes == jobs[0].segment.Bytes {
		jobs = jobs[1:]
	}
	next.parkedBytes = len(next.run.Data)
	p.bytes += next.parkedBytes
	p.appends[next.queue] = slices.Insert(jobs, 0, next)
	return true
}

// park keeps an append for later. The refusal is nil if the append only follows parked ones.
func (c *Copy) park(job *appendJob, refusal error) {
	defer chunks.Chunk(job.run.Data).Recycle()
	c.mu.Lock()
	p := &c.mu.parked
	isFirst := len(p.appends) == 0
	if refusal != nil {
		p.why = refusal
	}
	p.add(job, c.config.Replay != nil)
	c.retryLater()
	c.mu.Unlock()
	if isFirst {
		c.config.Logger.Error("the disk is full: readers get a stream's new messages once there is room, and the log keeps them", "err", refusal)
	}
}

// retryLater sets the timer for the next attempt, if one is needed. REQUIRES: mu held.
func (c *Copy) retryLater() {
	if p := &c.mu.parked; p.timer == nil && len(p.appends) > 0 && c.context.Err() == nil {
		p.timer = time.AfterFunc(parkedRetry, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			p.timer = nil
			if c.context.Err() == nil {
				c.addJob(c.retryParked)
			}
		})
	}
}

// retryParked is the job that writes the parked chunks, as far as there is room. A replay is costly, so it waits until no
// chunk in memory is refused.
func (c *Copy) retryParked() error {
	isFull := false
	for q := range base.InKeyOrder(c.mu.parked.appends) { // The writer reads them without the lock.
		err := c.writeParked(q)
		if err != nil && !errors.Is(err, ErrNoRoom) {
			return err
		}
		isFull = isFull || err != nil
	}
	if isFull || len(c.mu.parked.appends) == 0 {
		return nil
	}
	return c.writeFromLog()
}

// writeParked writes those of a stream's parked chunks that are in memory.
func (c *Copy) writeParked(q entry.QueueID) (err error) {
	jobs := c.mu.parked.appends[q]
	for i := 0; i < len(jobs) && !jobs[i].isInLog && err == nil; i++ {
		err = c.writeChunks(jobs[i])
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.parked.drop(q, func(job *appendJob) bool { return job.run.Data == nil && !job.isInLog })
	c.retryLater()
	return err
}

// writeFromLog replays the log, and writes the chunks that wait there. The first one that finds no room stays in memory.
func (c *Copy) writeFromLog() (failure error) {
	c.mu.Lock()
	upto := c.mu.index
	c.mu.Unlock()
	err := c.config.Replay(upto, func(change chunks.Change) error {
		if change.Chunk == nil {
			return nil
		}
		c.mu.Lock()
		isAwaited := c.mu.parked.takeFromLog(newAppendJob(change.Queue, change.Segment, change.Chunk))
		c.mu.Unlock()
		if !isAwaited {
			change.Chunk.Recycle()
			return nil
		}
		failure = c.writeParked(change.Queue)
		return failure
	})
	if errors.Is(failure, ErrNoRoom) {
		return nil
	}
	if err != nil && failure == nil { // A checkpoint that had begun earlier may have replaced the replay's beginning.
		c.config.Logger.Warn("can't read a stream's waiting messages from the log yet", "group", c.config.Group, "err", err)
	}
	return failure
}
