package log

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
)

// writeAndSync is the second half of a group commit: it writes the batch, publishes it
// to readers, and syncs. It returns how long the fsync took.
func (w *writer) writeAndSync() (time.Duration, error) {
	w.addCheck()
	rolled := len(w.batch.rolls) > 0
	if len(w.staged) > 0 || rolled {
		if err := w.write(); err != nil {
			return 0, fmt.Errorf("log: write: %w", err)
		}
	}
	w.publish()
	took, err := w.syncIfDue()
	if err == nil && w.synced {
		w.running.extend(&w.side, len(w.side.body))
		w.parity.saveSoon()
		err = w.log.syncedEnd.advance(w.end)
	}
	if err != nil {
		return 0, err
	}
	if rolled {
		w.log.compactor.trigger()
	}
	return took, nil
}

// write writes the batch. It seals a full segment before it creates the next one, so that only the
// newest segment can end in a partly written record (a torn tail).
func (w *writer) write() error {
	from := 0
	for _, next := range w.batch.rolls {
		if err := w.writeTail(from, next.at); err != nil {
			return err
		}
		if err := w.sealTail(); err != nil {
			return err
		}
		if err := w.beginSegment(next.first); err != nil {
			return err
		}
		from = next.at
	}
	if from == len(w.batch.bytes) {
		return nil
	}
	if err := w.writeTail(from, len(w.batch.bytes)); err != nil {
		return err
	}
	return w.preallocate()
}

// beginSegment creates the next segment, and makes its name durable. That must precede the next segment's
// creation, or a power failure could leave a gap. It must also precede the previous segment's side index:
// if Open finds a side index for the newest segment, it concludes that later segments are missing.
func (w *writer) beginSegment(first uint64) error {
	path := filepath.Join(w.log.mu.dir, segmentName(first))
	if err := w.reuseSpare(path); err != nil {
		return err
	}
	if err := w.openTail(path, 0); err != nil {
		return err
	}
	w.parity.begin(first)
	return w.log.files.SyncDirectory(w.log.mu.dir)
}

// openTail opens or creates the newest segment. The segment's records end at the given offset.
func (w *writer) openTail(path string, written int64) error {
	f, err := w.log.files.OpenFile(path, os.O_CREATE|os.O_RDWR, filePerms)
	if err != nil {
		return err
	}
	info, err := f.Stat()
	if err != nil {
		return errors.Join(err, f.Close())
	}
	w.tail, w.written, w.allocated = f, written, info.Size()
	w.log.anchors.tail.Store(files.AnchorOf(f, info))
	return nil
}

// writeTail appends the records between two offsets of the batch to the newest segment.
func (w *writer) writeTail(from, to int) error {
	if w.synced {
		w.synced, w.unmarked = false, 0
	}
	began, start := time.Now(), w.written
	for piece := range w.batch.pieces(from, to) {
		n, err := w.tail.WriteAt(piece, w.written)
		w.unmarked += n
		w.written += int64(n)
		if err != nil {
			return err
		}
		w.parity.add(piece)
	}
	w.log.options.ObserveWrite(time.Since(began), int(w.written-start))
	w.parity.mark(from, to)
	return nil
}

// sealTail cuts the preallocated bytes off the newest segment, syncs it and closes it.
func (w *writer) sealTail() error {
	if err := w.awaitBackgroundSync(); err != nil {
		return err
	}
	if err := w.trimTail(); err != nil {
		return err
	}
	if err := w.tail.Sync(); err != nil {
		return err
	}
	w.synced, w.syncedRecordDue = true, false
	w.parity.save()
	w.parity.close()
	return w.tail.Close()
}

// publish makes the written records visible to readers.
func (w *writer) publish() {
	mu := &w.log.mu
	mu.Lock()
	defer mu.Unlock()
	rolls := w.batch.rolls
	begin := func() {
		mu.unsaved = append(mu.unsaved, w.side)
		w.side = sideIndex{first: rolls[0].first}
		mu.addSegment(rolls[0].first)
		rolls = rolls[1:]
	}
	var appended int64
	for k := range w.staged {
		s := &w.staged[k]
		for mu.tail().id < s.segment {
			begin()
		}
		w.side.add(s.record)
		rewritten := s.old.segment != 0
		if rewritten && !mu.isAt(s.group, s.index, s.old) {
			mu.grow(s.record) // The entry was released meanwhile.
			continue
		}
		mu.apply(s.record)
		if rewritten {
			w.log.counters.rewritten.Add(uint64(s.size))
		} else {
			appended += int64(s.size)
		}
	}
	for len(rolls) > 0 {
		begin()
	}
	for _, g := range w.commitOnly {
		g.hard.Commit = g.writeHard.Commit
	}
	// The list of unsaved side indexes exceeds maxUnsaved only if a slow disk blocks the compactor.
	// The oldest ones are then dropped here, and the next Open rebuilds them.
	if n := len(mu.unsaved) - maxUnsaved; n > 0 {
		mu.unsaved = append(mu.unsaved[:0], mu.unsaved[n:]...)
	}
	w.log.compactor.followLive(appended)
	w.log.compactor.checkDueLocked()
}

func (w *writer) syncIfDue() (time.Duration, error) {
	if w.mustSync {
		if err := w.awaitBackgroundSync(); err != nil {
			return 0, err
		}
	}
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
	if err := w.tail.SyncData(); err != nil {
		return 0, fmt.Errorf("log: sync %s: %w", w.tail.Name(), err)
	}
	w.lastSync = time.Now()
	w.synced, w.syncedRecordDue = true, true
	w.log.counters.fsyncs.Add(1)
	return w.lastSync.Sub(began), nil
}

// reset prepares the next batch.
func (w *writer) reset() {
	w.idle.wrote(len(w.batch.bytes))
	w.batch.reset()
	w.staged = w.staged[:0]
	clear(w.parity.unmarked)
	w.parity.unmarked = w.parity.unmarked[:0]
	w.commitOnly = w.commitOnly[:0]
	w.mustSync = false
}

// finish writes the deferred commit indexes, and then a kindSynced record. That record shows that
// the last batch was synced, so Open can distinguish damage to that batch from a torn tail.
func (w *writer) finish() {
	defer func() { _ = w.tail.Close() }() // The file is still open only if the log has failed.
	if w.awaitBackgroundSync() != nil || w.log.failure.get() != nil {
		return
	}
	w.mustSync = true
	if err := w.writeFinalBatch(); err != nil {
		w.log.fail(err)
	} else if err := w.sealTail(); err != nil {
		w.log.fail(fmt.Errorf("log: close: %w", err))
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
