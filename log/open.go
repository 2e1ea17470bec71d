package log

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/tidwall/wal"
)

// The names of the subdirectories of the data directory.
const (
	segmentsName    = "wal"
	indexesName     = "index"
	checkpointsName = "checkpoints"
)

// Open opens the log in dir, creates it if it does not exist, and locks the directory. The package
// comment says which faults Open repairs, and which it refuses with a *DamagedError.
func Open(dir string, o Options) (_ *Log, err error) {
	o = o.withDefaults()
	if err := o.validate(); err != nil {
		return nil, err
	}
	for _, name := range []string{"", segmentsName, indexesName, checkpointsName} {
		if err := o.Files.MkdirAll(filepath.Join(dir, name), dirPerms); err != nil {
			return nil, fmt.Errorf("log: open: %w", err)
		}
	}
	if err := o.Files.AvoidCopyOnWrite(filepath.Join(dir, segmentsName)); err != nil {
		o.Logger.Warn("cannot turn off copy-on-write for the log", "dir", dir, "error", err)
	}
	lock, err := lockDirectory(o.Files, dir, false)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			_ = lock.Close() // the returned error matters more
		}
	}()
	l := &Log{dir: dir, options: o, files: o.Files, lock: lock, open: &fileCache{files: o.Files}}
	l.failure.ch = make(chan struct{})
	if err := checkNotCondemned(o.Files, dir); err != nil {
		return nil, fmt.Errorf("log: open: %w", err)
	}
	if err := l.initIncarnation(); err != nil {
		return nil, fmt.Errorf("log: open: %w", err)
	}
	r := &recovery{dir: dir, files: o.Files, logger: o.Logger, limit: int64(o.SegmentBytes), mustExist: o.MustExist}
	r.mends, r.alone, r.incarnation = o.OnDamage != nil, o.Alone, l.incarnation
	if r.syncedEnd, err = loadSyncedEnd(o.Files, dir, l.incarnation); err != nil {
		return nil, fmt.Errorf("log: open: %w", err)
	}
	if err := r.run(); err != nil {
		return nil, fmt.Errorf("log: open: %w", err)
	}
	if err := l.start(r); err != nil {
		return nil, fmt.Errorf("log: open: %w", err)
	}
	l.reserveScarceInodes()
	return l, nil
}

// initIncarnation reads the incarnation, or creates one for a new data directory.
func (l *Log) initIncarnation() (err error) {
	if l.incarnation, err = incarnationOfLog(l.files, l.dir); err != nil {
		return err
	}
	if l.incarnation != 0 {
		// The process that created the file may have exited before the file's name was durable.
		return l.files.SyncDirectory(l.dir)
	}
	if l.options.MustExist {
		return Missing(l.dir)
	}
	// This comes first, so that the next Open repeats it if the process dies before the incarnation exists.
	if err := syncParents(l.files, l.dir); err != nil {
		return err
	}
	l.incarnation, err = makeIncarnation(l.files, l.dir)
	return err
}

// start starts the writer and the compactor on the files that recovery has left.
func (l *Log) start(r *recovery) error {
	var err error
	if l.spares, err = newSpares(l.files, r.catalog.dir, l.options.SegmentBytes); err != nil {
		return err
	}
	if err := removeSpares(l.files, filepath.Join(l.dir, checkpointsName)); err != nil { // See reserve.go.
		return err
	}
	tail := r.catalog.tail()
	if err := checkWithLibrary(l.files, tail); err != nil {
		return err
	}
	if err := l.files.SyncDirectory(r.catalog.dir); err != nil {
		return err
	}
	l.mu.catalog, l.mu.repaired, l.mu.holes = r.catalog, r.repaired, r.holes
	w := &writer{log: l, tasks: make(chan *task), done: make(chan struct{}), side: r.side}
	w.batch = batch{limit: r.limit, segment: tail.id, first: tail.first, offset: tail.size, sequence: tail.first + tail.count}
	w.batch.hasChecks = r.mends
	w.synced, w.syncedRecordDue = true, r.syncedRecordDue
	w.end = r.end
	if err := w.openTail(tail.path, tail.size); err != nil {
		return err
	}
	if err := l.anchors.open(l.files, l.dir); err != nil {
		return errors.Join(err, w.tail.Close())
	}
	// Recovery has made every record durable, and the broker may now acknowledge any of them.
	if l.syncedEnd, err = openSyncedEnd(l.files, l.dir, l.incarnation, w.end); err != nil {
		l.anchors.close()
		return errors.Join(err, w.tail.Close())
	}
	if r.mends {
		w.running = openRunningIndex(l.options, r.indexDir(), l.incarnation)
		w.running.extend(&w.side, len(w.side.body))
	}
	w.parity.log = l
	w.parity.resume(tail, &w.side)
	for _, g := range r.catalog.groups {
		g.writeLast, g.writeHard, g.writeHas = g.last, g.hard, g.hasHard
	}
	l.queue = newQueue(l.options.QueueBytes, l.options.QueueAppends)
	l.queue.sharesSyncs = l.options.Fsync == Always
	l.writer = w
	l.compactor = newCompactor(l)
	if r.mends && l.options.Mark != nil {
		l.compactor.lateParity.begin(l, r.catalog.segments[:len(r.catalog.segments)-1])
	}
	go w.run()
	go l.syncedEnd.run(l.fail)
	go l.compactor.run()
	return nil
}

// checkWithLibrary checks that tidwall/wal reads the newest segment, and continues at the same record as
// the log. So the log appends only to files that the library accepts. The library opens files with
// package os, so it can't check a log on any other file system.
//
// REQUIRES: the newest segment has no torn tail.
func checkWithLibrary(system files.System, tail *segment) error {
	dir := filepath.Dir(tail.path)
	info, err := system.Stat(dir)
	if err != nil {
		return err
	}
	if !os.SameFile(info, info) { // SameFile is false for any description that package os has not made.
		return nil
	}
	segments, err := wal.Open(dir, &wal.Options{AllowEmpty: true})
	if err != nil {
		return fmt.Errorf("%s: %w", dir, err)
	}
	last, err := segments.LastIndex()
	if err := errors.Join(err, segments.Close()); err != nil {
		return err
	}
	if next := tail.first + tail.count; last+1 != next {
		return &DamagedError{File: tail.path, Reason: fmt.Sprintf("tidwall/wal continues at record %d, not at %d", last+1, next)}
	}
	return nil
}

// listSegments returns the sequence numbers in the names of a directory's segment files, in
// ascending order. It ignores files with other names.
func listSegments(system files.System, dir string) ([]uint64, error) {
	return listPrefixed(system, dir, "")
}

// listPrefixed is like listSegments, for the files whose names have a prefix before that of a segment.
func listPrefixed(system files.System, dir, prefix string) ([]uint64, error) {
	names, err := system.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var firsts []uint64
	for _, n := range names {
		first, err := strconv.ParseUint(strings.TrimPrefix(n.Name(), prefix), 10, 64)
		if err == nil && first > 0 && n.Name() == prefix+segmentName(first) {
			firsts = append(firsts, first)
		}
	}
	slices.Sort(firsts)
	return firsts, nil
}

// checkComplete checks that no group's log has a gap, and that no group's log ends before its
// commit index.
func checkComplete(c *catalog) error {
	for _, g := range c.sorted() {
		for i := g.floor.Index + 1; i <= g.last; i++ {
			if g.places.find(i) == nil {
				reason := fmt.Sprintf("group %d: entry %d is missing between the checkpoint at index %d and the last index, %d",
					g.id, i, g.floor.Index, g.last)
				return &DamagedError{File: c.dir, Reason: reason}
			}
		}
		if g.hasHard && g.hard.Commit > g.last {
			reason := fmt.Sprintf("group %d: the log ends at index %d, before its commit index %d", g.id, g.last, g.hard.Commit)
			return &DamagedError{File: c.dir, Reason: reason}
		}
	}
	return nil
}
