package log

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// writeAndSync is the second half of a group commit: it writes the batch, publishes it
// to readers, and syncs. It returns how long the fsync took.
func (w *writer) writeAndSync() (time.Duration, error) {
	rolled := len(w.cursor.rolls) > 0
	if len(w.staged) > 0 {
		if err := w.write(); err != nil {
			return 0, err
		}
	}
	if rolled {
		// The library never syncs the directory. Without this sync, a power failure could lose a new
		// segment's name, and with it all its records. The sync must finish before the compactor can
		// save the previous segment's side index: Open takes a side index without a later segment as
		// proof that segments are missing.
		if err := w.log.files.syncDir(w.log.mu.dir); err != nil {
			return 0, fmt.Errorf("log: sync %s: %w", w.log.mu.dir, err)
		}
	}
	w.publish()
	took, err := w.syncIfDue()
	if err != nil {
		return 0, err
	}
	if rolled {
		w.log.compactor.trigger()
		if w.dropped >= reopenSegments && w.cursor.size == 0 {
			return took, w.reopen()
		}
	}
	return took, nil
}

func (w *writer) write() error {
	if len(w.cursor.rolls) > 0 {
		if err := w.truncateTail(w.cursor.sealed); err != nil {
			return err
		}
	}
	if err := w.wal.WriteBatch(&w.batch.Batch); err != nil {
		return fmt.Errorf("log: write: %w", err)
	}
	w.synced = false
	if len(w.cursor.rolls) > 0 {
		if err := w.wal.ClearCache(); err != nil {
			return fmt.Errorf("log: write: %w", err)
		}
		if err := w.openTail(true); err != nil {
			return err
		}
		// The library syncs a segment before it begins the next one.
		w.synced = w.cursor.size == 0
		w.syncedRecordDue = false
	}
	end, err := w.end()
	if err != nil {
		return fmt.Errorf("log: write: %w", err)
	}
	if end != w.cursor.size {
		return fmt.Errorf("log: write: the records of %s end at %d, not at %d", w.tail.Name(), end, w.cursor.size)
	}
	return w.preallocate()
}

// end returns the offset at which the library writes next in the newest segment.
func (w *writer) end() (int64, error) {
	if library := w.wal.tailFile(); library != nil {
		return (*library).Seek(0, io.SeekCurrent)
	}
	info, err := w.tail.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// openTail opens the writer's own descriptor of the newest segment. If the segment has just begun,
// openTail first tries to move it into a spare file.
func (w *writer) openTail(begun bool) error {
	if w.tail != nil {
		_ = w.tail.Close() // its bytes are synced
		w.tail = nil
	}
	path := newSegment(w.log.mu.dir, w.cursor.id, w.cursor.first).path
	if begun {
		if err := w.moveToSpare(path); err != nil {
			return fmt.Errorf("log: write: %w", err)
		}
	}
	f, err := openFile(path, os.O_RDWR)
	if err != nil {
		return fmt.Errorf("log: write: %w", err)
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(fmt.Errorf("log: write: %w", err), f.Close())
	}
	w.tail, w.allocated = f, info.Size()
	return nil
}

// publish makes the written records visible to readers.
func (w *writer) publish() {
	mu := &w.log.mu
	mu.Lock()
	defer mu.Unlock()
	rolls := w.cursor.rolls
	roll := func() {
		mu.unsaved = append(mu.unsaved, w.side)
		w.side = sideIndex{first: rolls[0]}
		mu.addSegment(rolls[0])
		rolls = rolls[1:]
	}
	for k := range w.staged {
		s := &w.staged[k]
		for mu.tail().id < s.segment {
			roll()
		}
		w.side.add(s.record)
		moved := s.old.segment != 0
		if moved && !mu.isAt(s.group, s.index, s.old) {
			mu.grow(s.record) // it was released meanwhile
			continue
		}
		mu.apply(s.record)
		if moved {
			w.log.counters.moved.Add(uint64(s.size))
		}
	}
	for len(rolls) > 0 {
		roll()
	}
	for _, g := range w.commitOnly {
		g.hard.Commit = g.writeHard.Commit
	}
	// The backlog of side indexes exceeds maxUnsaved only if a slow disk blocks the compactor. The
	// next Open rebuilds the indexes that are dropped here.
	if n := len(mu.unsaved) - maxUnsaved; n > 0 {
		mu.unsaved = append(mu.unsaved[:0], mu.unsaved[n:]...)
	}
	w.log.compactor.checkDueLocked()
}

func (w *writer) syncIfDue() (time.Duration, error) {
	if w.synced {
		return 0, nil
	}
	now := time.Now()
	if !w.mustSync && (w.log.options.Fsync != Interval || now.Sub(w.lastSync) < w.log.options.FsyncInterval) {
		return 0, nil
	}
	return w.sync(now)
}

func (w *writer) sync(began time.Time) (time.Duration, error) {
	if err := w.log.files.sync(w.tail); err != nil {
		return 0, fmt.Errorf("log: sync %s: %w", w.tail.Name(), err)
	}
	w.lastSync = time.Now()
	w.synced, w.syncedRecordDue = true, true
	w.log.counters.fsyncs.Add(1)
	return w.lastSync.Sub(began), nil
}

// reset prepares the next batch. It frees buffers that a large body has grown.
func (w *writer) reset() {
	w.batch.Clear()
	w.calm.wrote(w.bytes)
	if w.bytes > keepBytes {
		w.batch = batch{}
	}
	w.bytes = 0
	w.staged = w.staged[:0]
	w.commitOnly = w.commitOnly[:0]
	w.cursor.rolls = w.cursor.rolls[:0]
	w.mustSync = false
}

// reopen closes and reopens the library, so that it forgets dropped segments. Call it only while
// the newest segment is empty: otherwise the library would load that segment.
func (w *writer) reopen() error {
	if err := w.truncateTail(0); err != nil {
		return err
	}
	if err := w.wal.Close(); err != nil {
		return fmt.Errorf("log: reopen: %w", err)
	}
	again, err := w.log.files.openWAL(w.log.mu.dir, w.log.options.SegmentBytes)
	if err != nil {
		return fmt.Errorf("log: reopen: %w", err)
	}
	w.wal, w.dropped = again, 0
	return nil
}

// finish writes the deferred commit indexes, and a synced record after the last batch. That record
// lets Open distinguish damage to the batch from a torn tail.
func (w *writer) finish() {
	if w.log.failure.get() == nil {
		w.mustSync = true
		err := w.writeFinalBatch()
		if err == nil {
			err = w.truncateTail(w.cursor.size)
		}
		if err != nil {
			w.log.fail(err)
		}
		w.reset()
	}
	if err := w.wal.Close(); err != nil {
		w.log.fail(fmt.Errorf("log: close: %w", err))
	}
	if w.tail != nil {
		_ = w.tail.Close() // its bytes are synced, or the log has failed
	}
}

func (w *writer) writeFinalBatch() error {
	for _, g := range w.dirtyCommits {
		if g.commitDirty {
			w.stageHard(g)
		}
	}
	if _, err := w.writeAndSync(); err != nil || !w.syncedRecordDue {
		return err
	}
	w.reset()
	w.mustSync, w.syncedRecordDue = true, false
	w.add(record{kind: kindSynced}, nil, place{})
	_, err := w.writeAndSync()
	return err
}
