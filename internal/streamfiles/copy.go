package streamfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A stream is a list of segments, and a segment is a file of chunks. "The lists" name each stream's segments with
// their sizes, and so say what the files must hold. In a catch-up, a mirror fetches the segments of the leader's
// checkpoint. A gap is a series of chunks that no replica can supply. See doc.go.

// maxPending is how many bytes of chunks may wait for the writer before Apply waits too.
const maxPending = 32 << 20

// ErrClosed is returned for a read from a replica that is closed.
var ErrClosed = errors.New("streamfiles: the replica is closed")

// Streams holds the segment lists of a group's streams.
type Streams = map[entry.QueueID]*chunks.Stream

// Config configures a Copy.
type Config struct {
	Files  files.System // nil for the real one
	Data   string       // the broker's data directory
	Group  entry.GroupID
	Logger *slog.Logger
	// Fetch gets chunks from another replica, beginning exactly at the place q.Hint. If the log index is not 0, it
	// asks a replica that has applied that entry, and returns ErrGone if the replica has removed the segment.
	Fetch func(ctx context.Context, g entry.GroupID, q chunks.Query, index uint64) (chunks.Run, error)
	// Probe asks the group's other replicas, until one has the chunk. It returns the answers, and an error if a
	// replica has not answered. It returns ErrNoProbes if the cluster's format level is too low for probes. Then, or
	// if Probe is nil, a missing chunk stays an error and never becomes a gap.
	Probe func(ctx context.Context, g entry.GroupID, p chunks.Probe) ([]chunks.Finding, error)
	// Replay passes the changes of the log's entries after the group's checkpoint to the callback again, up to an index
	// or the callback's first error. If it is nil, all chunks that wait for room stay in memory.
	Replay func(upto uint64, each func(chunks.Change) error) error
	// MayMark reports whether the group's directory may get a mark (mark.go), which an older release would remove. Nil
	// means never.
	MayMark func() bool
	// HasRoom reports whether the disk can easily spare some bytes: see late_parity.go. Nil means never.
	HasRoom func(bytes int64) bool
	// OpenFiles is shared by the groups of a broker. Nil gives this group a small bound of its own.
	OpenFiles *OpenFiles
	// OnFailure is called once, if a write or a sync fails. Such a failure is final. For a full disk, see no_room.go.
	OnFailure func(error)
	// OnDamage is called when a repair finds a damaged segment, or a read finds a damaged index. It may be nil.
	OnDamage func()
}

// Copy is a broker's replica of a group's streams. Its methods are safe from any goroutine. Changes to the files
// wait in a list of jobs, which one goroutine, the writer, runs in order.
type Copy struct {
	config    Config
	dir       *directory
	reader    *segmentReader
	unsynced  *unsynced
	context   context.Context
	cancel    context.CancelFunc
	repairing chan struct{}  // a lock that holds an element during a repair or a catch-up
	syncing   longlock.Mutex // held during Sync, so that none returns while another still syncs its files
	parities  parities
	late      *lateParity

	isMarked atomic.Bool
	marking  longlock.Mutex // guards newMark
	newMark  string

	mu struct {
		sync.Mutex
		streams Streams  // what is written, and so can be read
		awaited Streams  // the lists that a catch-up fetches, for Probe; Apply and Reset clear them
		copying Progress // of the running catch-up
		gaps    map[segmentKey][]knownGap
		index   uint64                          // the newest entry of the log whose changes are written or queued
		waiting map[entry.QueueID]chan struct{} // closed to wake the readers that wait for a stream
		// joinable holds the writes to which further chunks may be added. Invariant: each is its stream's newest
		// job, has not begun, and is followed only by other appendJobs.
		joinable map[entry.QueueID]*appendJob
		// jobs holds the jobs that the writer has not taken yet. queued counts all jobs that were ever added, and
		// done those that have finished. A writer runs while done < queued.
		jobs         []func() error
		queued, done uint64
		pending      int                 // bytes of the chunks in the unfinished jobs
		parked       parked              // the appends that wait for room
		suspects     map[segmentKey]uint // the segments to repair, and how many runs of repairSuspects each has waited
		timer        *time.Timer         // runs repairSuspects; nil if it is not set
		scrub        *time.Timer         // runs Copy.scrub, the periodic check of segments; nil if it is not set
		err          error               // the first failure of a write or a sync
	}
	progress sync.Cond // signals a finished job
}

// Root returns where the streams of all groups lie.
func Root(data string) string { return filepath.Join(data, "streams") }

// Directory returns where a group's streams lie.
func Directory(data string, g entry.GroupID) string {
	return filepath.Join(Root(data), strconv.FormatUint(uint64(g), 10))
}

// Open takes over the files and the lists of the group's checkpoint, which is at the given index of the log. It
// removes all that the lists don't have, unless an interrupted CatchUp to a later index has fetched it. Later it
// repairs the files that are too short.
func Open(config Config, streams Streams, index uint64) (*Copy, error) {
	return open(config, index, func(c *Copy) error { return c.loadFiles(streams, index) })
}

// OpenAlone is like Open, for the last replica of a group. No checkpoint of the others can follow, so it also
// removes what an interrupted CatchUp has fetched. It keeps the file that records the catch-up's target (the
// checkpoint to reach), so that the function Dropped can still tell after a crash which segments the catch-up has
// removed. The caller deletes that file with DropTarget, once it has stored a new checkpoint.
func OpenAlone(config Config, streams Streams, index uint64) (*Copy, error) {
	return open(config, index, func(c *Copy) error { return c.reset(streams) })
}

func open(config Config, index uint64, loadFiles func(*Copy) error) (*Copy, error) {
	config.Files = files.OrOS(config.Files)
	dir := newDirectory(config)
	c := &Copy{config: config, dir: dir, reader: newSegmentReader(dir), unsynced: newUnsynced(config), repairing: make(chan struct{}, 1)}
	c.context, c.cancel = context.WithCancel(context.Background())
	c.parities.files, c.late = config.Files, newLateParity(c)
	c.progress.L = &c.mu
	c.mu.waiting, c.mu.suspects = make(map[entry.QueueID]chan struct{}), make(map[segmentKey]uint)
	c.mu.joinable = make(map[entry.QueueID]*appendJob)
	c.mu.gaps = make(map[segmentKey][]knownGap)
	c.mu.index = index
	if err := loadFiles(c); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

func (c *Copy) loadFiles(streams Streams, index uint64) error {
	if t := c.dir.readTarget(); t.index > index { // A catch-up to a later checkpoint was interrupted.
		return c.resume(streams, t)
	}
	if err := c.DropTarget(); err != nil {
		return err
	}
	return c.reset(streams)
}

// Close syncs the pending writes, and ends all reads and repairs. Sync still works afterwards.
func (c *Copy) Close() {
	c.cancel()
	c.repairing <- struct{}{} // Wait for a running repair.
	<-c.repairing
	_ = c.Sync() // OnFailure has got a final error, and the log has the chunks that have found no room.
	c.late.stop()
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, timer := range [...]*time.Timer{c.mu.timer, c.mu.scrub, c.mu.parked.timer} {
		if timer != nil {
			timer.Stop()
		}
	}
}

// Apply makes the changes of the log's entry at an index, in the background. The chunks then belong to the Copy,
// which recycles their buffers. Apply waits only if the disk is far behind.
func (c *Copy) Apply(changes []chunks.Change, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, change := range changes {
		for c.mu.pending > maxPending {
			c.progress.Wait()
		}
		// The replica follows the log, so it no longer awaits the checkpoint of a catch-up.
		c.mu.index, c.mu.awaited = index, nil
		switch {
		case change.Chunk != nil:
			c.enqueueChunk(change)
		case change.Cut > 0:
			c.enqueueCut(change.Queue, change.Cut)
		default:
			c.enqueueRemoval(change.Queue, change.Segment)
		}
	}
}

// Reset takes over the lists of a checkpoint that CatchUp has prepared.
func (c *Copy) Reset(streams Streams, index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.index = index
	c.enqueue(func() error { return c.reset(streams) })
}

// enqueue adds a job that must run before all later chunks are written. A later chunk would overtake the job if it
// joined an earlier write, so enqueue closes all waiting writes to further chunks. REQUIRES: mu held.
func (c *Copy) enqueue(job func() error) {
	clear(c.mu.joinable)
	c.addJob(job)
}

// addJob adds a job, and starts a writer if none runs. REQUIRES: mu held.
func (c *Copy) addJob(job func() error) {
	if c.mu.done == c.mu.queued {
		go c.work()
	}
	c.mu.jobs = append(c.mu.jobs, job)
	c.mu.queued++
}

// work runs jobs until none is left. Flush joins it.
func (c *Copy) work() {
	for more := true; more; {
		c.mu.Lock()
		jobs := c.mu.jobs
		c.mu.jobs = nil
		c.mu.Unlock()
		for _, job := range jobs {
			_ = c.fail(job()) // fail records an error, and ignores nil.
		}
		c.mu.Lock()
		c.mu.done += uint64(len(jobs))
		more = c.mu.done < c.mu.queued
		c.progress.Broadcast()
		c.mu.Unlock()
	}
}

// fail adds the group to the error of a write or a sync, and returns it. It passes the first such error to
// OnFailure.
func (c *Copy) fail(err error) error {
	if err == nil {
		return nil
	}
	err = fmt.Errorf("writing a stream of group %d: %w", c.config.Group, err)
	c.mu.Lock()
	first := c.mu.err == nil
	if first {
		c.mu.err = err
	}
	c.mu.Unlock()
	if first {
		c.config.OnFailure(err)
	}
	return err
}

// Flush waits until all earlier changes can be read. Any error but ErrNoRoom is final.
func (c *Copy) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.parked.err() != nil {
		c.addJob(c.retryParked)
	}
	for until := c.mu.queued; c.mu.done < until; {
		c.progress.Wait()
	}
	return cmp.Or(c.mu.err, c.mu.parked.err())
}

// stream returns a stream's list, which it adds if necessary. REQUIRES: mu held.
func (c *Copy) stream(q entry.QueueID) *chunks.Stream {
	if c.mu.streams[q] == nil {
		c.mu.streams[q] = new(chunks.Stream)
		c.scrubLater() // The weekly check of the segments runs only while there are streams.
	}
	return c.mu.streams[q]
}

// enqueueCut hides the messages before an offset. It does so at once, for new readers, and again in a job. The job
// is needed because a waiting job of Reset would replace the lists, and so undo the cut. REQUIRES: mu held.
func (c *Copy) enqueueCut(q entry.QueueID, offset uint64) {
	c.stream(q).Cut = offset
	c.enqueue(func() error {
		c.mu.Lock()
		defer c.mu.Unlock()
		s := c.stream(q)
		s.Cut = max(s.Cut, offset)
		return nil
	})
}

// enqueueRemoval adds a job that removes a segment, or the whole stream if the segment is zero. REQUIRES: mu held.
func (c *Copy) enqueueRemoval(q entry.QueueID, g chunks.Segment) {
	c.enqueue(func() error {
		if g.Chunks == 0 {
			c.delete(q)
		} else {
			c.removeOldest(segmentKey{q, g.First})
		}
		return nil
	})
}

// removeOldest takes a stream's oldest segment off its list, and deletes the segment's files. After a failed write
// or sync, it leaves the list as it is.
func (c *Copy) removeOldest(key segmentKey) {
	c.mu.Lock()
	s := c.stream(key.queue)
	listed := len(s.Segments) > 0 && s.Segments[0].First == key.first // A failed CatchUp may have dropped it already.
	if listed && c.mu.err == nil {
		s.Segments = s.Segments[1:]
	}
	c.mu.parked.drop(key.queue, func(job *appendJob) bool { return job.segment.First == key.first })
	c.mu.Unlock()
	c.removeSegment(key)
}

func (c *Copy) delete(q entry.QueueID) {
	c.mu.Lock()
	delete(c.mu.streams, q)
	c.mu.parked.drop(q, func(*appendJob) bool { return true })
	c.wake(q)
	c.mu.Unlock()
	c.remove(c.dir.streamDirectory(q))
	c.forgetGaps(func(key segmentKey) bool { return key.queue == q })
}

// wake wakes the readers that wait for a stream. REQUIRES: mu held.
func (c *Copy) wake(q entry.QueueID) {
	if waiting := c.mu.waiting[q]; waiting != nil {
		close(waiting)
		delete(c.mu.waiting, q)
	}
}

// reset makes the files fit the lists. It removes all that the lists don't have, and schedules a repair for each
// segment that is too short or has a gap.
func (c *Copy) reset(streams Streams) error {
	c.setLists(streams)
	for q, s := range base.InKeyOrder(streams) {
		for i, g := range s.Segments {
			key := segmentKey{q, g.First}
			if i == len(s.Segments)-1 { // The others can't have grown.
				c.parities.cut(c.dir.path(key), g)
			}
			if c.dir.isShort(key, g) || c.dir.hasGapFile(key) {
				c.suspect(key)
			} else if c.config.HasRoom != nil && !c.parities.covers(c.dir.path(key), g) {
				c.late.add(bareSegment{key, int64(g.Bytes)})
			}
			if err := c.dir.truncateSegment(key, g); err != nil {
				return err
			}
		}
	}
	return c.removeAllBut(streams)
}

// setLists replaces the lists that readers see, and wakes the waiting readers.
func (c *Copy) setLists(streams Streams) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.streams, c.mu.awaited = streams, nil
	c.mu.parked.keepOnly(nil) // The catch-up has fetched those chunks.
	c.scrubLater()
	for q := range c.mu.waiting {
		c.wake(q)
	}
}

// listed returns a segment as far as it can be read, or false if the replica doesn't have it.
func (c *Copy) listed(key segmentKey) (chunks.Segment, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return segmentOf(c.mu.streams, key)
}

func segmentOf(streams Streams, key segmentKey) (chunks.Segment, bool) {
	if s := streams[key.queue]; s != nil {
		if i, found := slices.BinarySearchFunc(s.Segments, key.first, compareFirst); found {
			return s.Segments[i], true
		}
	}
	return chunks.Segment{}, false
}
