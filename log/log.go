package log

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/longlock"
	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Entry is one raft entry. The log does not interpret Kind and Payload.
type Entry = entry.Entry

// HardState is a group's durable raft state. The term and the vote are durable once the append that
// carries them is done. The commit index is advisory: it is written with the next synced append, or
// by Close, so the log may have an older commit index after a crash.
type HardState = entry.HardState

// Append is a request to the writer: entries of one group, its hard state, or both. The
// entries are consecutive. If the group already has the first entry's index, the group's
// entries from that index on are discarded (a raft conflict).
type Append struct {
	Group     entry.GroupID
	Entries   []Entry
	HardState *HardState
	// Done is called on the writer's goroutine, in the order of the calls of Log.Append. Its argument is
	// nil once the append is as durable as Options.Fsync promises, or else the error that has stopped
	// the log. The callback must not block or call Log.Append. It may be nil.
	Done func(error)
	// Early lets the log call Done once the entries are written. With the policy Always, the fsync
	// follows within 2 ms, and only Log.Failed reports its error. A new term or vote is still synced first.
	Early bool
}

// Log is the broker's write-ahead log. Its methods may be called by any goroutine.
type Log struct {
	dir         string
	options     Options
	files       files.System
	lock        files.File
	incarnation uint64

	queue     *queue
	writer    *writer
	syncedEnd *syncedEnd
	compactor *compactor
	open      *fileCache
	spares    *spares
	anchors   anchors
	reserves  struct{ ofSegments, ofCheckpoints reserves } // owned by KeepReserve
	buffers   sync.Pool                                    // *[]byte for reading ahead

	// mu guards the state that readers see. No I/O while it is held.
	mu struct {
		sync.RWMutex
		*catalog
		unsaved  []sideIndex // side indexes that the compactor has yet to write
		repaired int64
		holes    []Hole
	}

	failure  failure
	counters counters

	checkpointing longlock.Mutex // Checkpoint and Forget run one at a time, for all groups.

	closing longlock.Mutex
	closed  error // result of Close; valid once the first call of Close has finished
}

// Stats is a snapshot of a log's statistics.
type Stats struct {
	DiskBytes      int64  // size of the records in segment files, plus the size of the spare files
	LiveBytes      int64  // size of the records that compaction keeps
	Segments       int    // segment files
	Entries        int64  // entries that can be read
	Appends        uint64 // appends done since Open
	Commits        uint64 // group commits since Open
	Fsyncs         uint64 // fsyncs of segments since Open
	WrittenBytes   uint64 // since Open, including compaction
	RewrittenBytes uint64 // copied by compaction since Open
	Compactions    uint64 // segments that compaction has dropped since Open
	RepairedBytes  int64  // bytes that Open cut off after the last whole record: preallocated space, or a torn record
}

// counters holds the values of Stats that only grow.
type counters struct {
	appends, commits, fsyncs, written, rewritten, compactions atomic.Uint64
}

// failure holds the error that stopped the log. The first error is sticky, because a failed fsync
// can't be retried.
type failure struct {
	once sync.Once
	ch   chan struct{}
	err  error // valid once ch is closed
}

func (f *failure) set(err error) {
	f.once.Do(func() {
		f.err = err
		close(f.ch)
	})
}

func (f *failure) get() error {
	select {
	case <-f.ch:
		return f.err
	default:
		return nil
	}
}

// Append hands the request to the writer. The entries and their payloads must not change until a.Done
// is called. Append blocks while the pending appends exceed Options.QueueBytes or QueueAppends.
// If the log is closed, Append calls a.Done with ErrClosed before it returns.
func (l *Log) Append(a Append) {
	if !l.queue.push(a, false) && a.Done != nil {
		a.Done(ErrClosed)
	}
}

// Pending lets the caller detect a hung disk. A stall is a time in which the writer has work but
// makes no progress. The result ok reports whether the writer has work. The result since is the
// start of the current stall, and the result slowest is the longest stall of the last few seconds,
// capped at 1 s. If the current stall is only slightly longer than the longest recent stall, the disk
// is slow, not hung. Queued appends and the fsync of early appends count as work, but calls that are
// blocked in Append don't. Nor does a huge batch, for as long as a slow disk needs for it. Pending never waits for I/O.
func (l *Log) Pending() (since time.Time, slowest time.Duration, ok bool) { return l.queue.pending() }

// Bounds returns the positions of the group's first and last entry above its floor (see Log.Floor).
// This range is replayed after a restart. If there is no such entry, last is the floor, and
// first.Index is last.Index+1. ok is false for a group that the log does not know. Entries are
// included as soon as they are written.
func (l *Log) Bounds(id entry.GroupID) (first, last entry.Position, ok bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.known(id)
	if g == nil {
		return entry.Position{}, entry.Position{}, false
	}
	first = entry.Position{Term: g.floor.Term, Index: g.floor.Index + 1}
	if term, ok := g.term(first.Index); ok {
		first.Term = term
	}
	return first, g.lastPosition(), true
}

// Floor returns the position of the group's checkpoint, or zero if it has none. Entries up to the
// floor are not replayed.
func (l *Log) Floor(id entry.GroupID) entry.Position {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.mu.known(id); g != nil {
		return g.floor
	}
	return entry.Position{}
}

// Term returns the term of the entry at index, or ErrNotFound if index is below the floor or beyond
// the last entry. Without a checkpoint, index 0 has term 0.
func (l *Log) Term(id entry.GroupID, index uint64) (uint64, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.mu.known(id); g != nil {
		if term, ok := g.term(index); ok {
			return term, nil
		}
	}
	return 0, notFound(id, index)
}

func notFound(id entry.GroupID, index uint64) error {
	return fmt.Errorf("%w: group %d, index %d", ErrNotFound, id, index)
}

// HardState returns the newest hard state of a group.
func (l *Log) HardState(id entry.GroupID) (HardState, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.mu.groups[id]; g != nil {
		return g.hard, g.hasHard
	}
	return HardState{}, false
}

// Release says that the state machine no longer needs the bodies of these entries. A released
// entry can still be read while it lies above the floor.
func (l *Log) Release(id entry.GroupID, indexes ...uint64) {
	l.mu.Lock()
	if g := l.mu.known(id); g != nil {
		for _, i := range indexes {
			l.mu.release(g, i)
		}
	}
	due := l.mu.due(l.options.SlackBytes) || (!l.compactor.rest.isWatching.Load() && l.mu.dueAtRest(l.options.SlackBytes))
	l.mu.Unlock()
	if due {
		l.compactor.trigger()
	}
}

// ReleaseExcept releases every entry at or below the floor for which the given function returns
// false. It calls that function without a lock, in no particular order. ReleaseExcept is called after
// the replay that follows a restart, and after a checkpoint that replaced the log. It leaves entries
// above the floor alone: only Log.Release releases those, even during the replay. The cost is
// O(entries below the floor).
func (l *Log) ReleaseExcept(id entry.GroupID, live func(index uint64) bool) {
	l.mu.RLock()
	var chunks []uint64
	if g := l.mu.known(id); g != nil {
		for n := range g.places.chunks {
			chunks = append(chunks, n)
		}
	}
	l.mu.RUnlock()
	var indexes []uint64
	for _, n := range chunks {
		indexes = l.belowFloor(indexes[:0], id, n)
		dead := indexes[:0]
		for _, i := range indexes {
			if !live(i) {
				dead = append(dead, i)
			}
		}
		l.Release(id, dead...)
	}
}

// belowFloor appends to dst those entry indexes of a chunk that lie at or below the floor.
func (l *Log) belowFloor(dst []uint64, id entry.GroupID, chunk uint64) []uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if g := l.mu.known(id); g != nil {
		return g.places.within(dst, chunk, 0, g.floor.Index)
	}
	return dst // The group was forgotten meanwhile.
}

// Incarnation returns the random, nonzero number that was chosen when the data directory was
// created. It is also the broker's raft id.
func (l *Log) Incarnation() uint64 { return l.incarnation }

// Groups lists the groups that the log knows, in ascending order.
func (l *Log) Groups() []entry.GroupID {
	l.mu.RLock()
	defer l.mu.RUnlock()
	var ids []entry.GroupID
	for _, g := range l.mu.sorted() {
		if g.known {
			ids = append(ids, g.id)
		}
	}
	return ids
}

// Stats returns the log's statistics. O(1).
func (l *Log) Stats() Stats {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return Stats{
		DiskBytes:      l.mu.disk + l.spares.bytes(),
		LiveBytes:      l.mu.live,
		Segments:       len(l.mu.segments),
		Entries:        l.mu.entries,
		Appends:        l.counters.appends.Load(),
		Commits:        l.counters.commits.Load(),
		Fsyncs:         l.counters.fsyncs.Load(),
		WrittenBytes:   l.counters.written.Load(),
		RewrittenBytes: l.counters.rewritten.Load(),
		Compactions:    l.counters.compactions.Load(),
		RepairedBytes:  l.mu.repaired,
	}
}

// Err returns the error that stopped the log, or nil.
func (l *Log) Err() error { return l.failure.get() }

// Failed returns a channel that is closed when an error stops the log.
func (l *Log) Failed() <-chan struct{} { return l.failure.ch }

// usable returns an error if the log has failed or is closed.
func (l *Log) usable() error {
	if err := l.failure.get(); err != nil {
		return err
	}
	if l.queue.isClosed() {
		return ErrClosed
	}
	return l.CheckInPlace()
}

// fail stops the log permanently. Written entries can still be read.
func (l *Log) fail(err error) {
	if l.failure.get() == nil {
		l.options.Logger.Error("the log has stopped", "dir", l.dir, "error", err)
	}
	l.failure.set(err)
}

// Close writes and syncs the pending appends, stops the log's goroutines and unlocks the directory.
// It returns the error that stopped the log, if any. Close is idempotent.
func (l *Log) Close() error {
	l.closing.Lock()
	defer l.closing.Unlock()
	if !l.queue.isClosed() {
		_ = l.CheckInPlace() // A failure stops the log, and is returned below.
		l.compactor.stop()   // Stop the compactor first: it hands work to the writer.
		l.queue.close()
		l.writer.join()
		l.open.close()
		l.anchors.close()
		err := l.syncedEnd.close()
		l.closed = errors.Join(l.failure.get(), err, l.lock.Close())
	}
	return l.closed
}
