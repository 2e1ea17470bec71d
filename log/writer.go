package log

import (
	"encoding/binary"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/files"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

const (
	// batchBytes bounds one group commit. A larger append is written alone.
	batchBytes = 4 << 20
	// nearBoundBatchBytes replaces batchBytes while disk usage is close to the limit that compaction
	// enforces (see Options.SlackBytes).
	nearBoundBatchBytes = 512 << 10
)

// writer is the goroutine that writes segments. Only that goroutine uses the fields, except for the
// channels tasks and done.
type writer struct {
	log       *Log
	tail      files.File // the newest segment
	written   int64      // bytes of records in that file
	allocated int64      // size of that file: its records and preallocated bytes
	tasks     chan *task
	done      chan struct{}

	side         sideIndex // side index of the newest segment
	running      runningIndex
	parity       parityWriter
	batch        batch
	usualBatch   int // moving average of the written batches' sizes
	staged       []staged
	dirtyCommits []*group // groups with commitDirty set
	commitOnly   []*group // groups for which this batch changes only the commit index of the hard state

	// end is the sequence number after the last staged record. It leaves out a final kindSynced record,
	// which Open cuts off to write it again (tail.go).
	end uint64

	synced          bool // everything that was written is synced
	syncedRecordDue bool // the newest segment was synced, but no kindSynced record has been written for that sync yet
	mustSync        bool // the batch has something that must be synced at once
	unmarked        int  // bytes written since the last moment at which everything was synced
	lastSync        time.Time
	syncing         chan backgroundSync // gets the result of the fsync that runs in the background; nil if none runs
	nextSync        time.Time           // the earliest start of the next fsync in the background
	syncDue         <-chan time.Time    // fires at nextSync; nil unless early appends wait for that time
	idle            idleDetector
}

// staged is a record of the current batch that readers can't see yet.
type staged struct {
	record
	segment uint32
	old     place // if compaction rewrites the record: its previous place in the log
}

// task is work that the compactor or a checkpoint gives to the writer.
type task struct {
	rewritten []liveRecord
	front     *segment     // if set: the oldest segment to keep; all earlier segments are dropped
	seals     bool         // the newest segment ends after the task's records
	run       func() error // if set: called once all earlier appends are durable
	done      chan<- error // capacity 1
}

// liveRecord is a live entry that compaction copies to the end of the log.
type liveRecord struct {
	record
	from    place
	payload []byte
}

func (w *writer) join() { <-w.done }

// do hands t to the writer and waits until it is done.
func (w *writer) do(t *task) error {
	done := make(chan error, 1)
	t.done = done
	select {
	case w.tasks <- t:
	case <-w.done:
		return ErrClosed
	}
	return <-done
}

func (w *writer) run() {
	defer close(w.done)
	defer w.running.close()
	defer w.parity.close()
	var tick <-chan time.Time
	if w.log.options.Fsync == Interval {
		ticker := time.NewTicker(w.log.options.FsyncInterval)
		defer ticker.Stop()
		tick = ticker.C
	}
	var spare []item
	for {
		w.checkBackgroundSync()
		// Take the task first, so that the appends taken below include all that came before the task.
		var t *task
		select {
		case t = <-w.tasks:
		default:
		}
		items, closed := w.log.queue.take(spare[:0])
		if len(items) > 0 || t != nil {
			w.commitAll(items, t)
			clear(items)
			spare = items
			continue
		}
		spare = items
		if closed {
			w.finish()
			return
		}
		w.syncInBackground()
		select {
		case <-w.log.queue.wake:
		case s := <-w.syncing:
			w.endBackgroundSync(s)
		case <-w.syncDue:
			w.syncDue = nil
		case <-w.parity.due:
			w.parity.due = nil
			if w.synced { // Otherwise the next fsync sets the timer again.
				w.parity.save()
			}
		case t = <-w.tasks:
			items, _ = w.log.queue.take(spare[:0])
			w.commitAll(items, t)
			clear(items)
			spare = items
		case <-tick:
			w.mustSync = !w.synced
			w.commit(nil, nil)
		case <-w.idle.wait():
			if w.idle.shouldRelease() {
				w.releaseBuffers()
				spare = nil
			}
		}
	}
}

// commitAll commits items in batches of bounded size. If t.run is set, the task t runs after the last
// batch. Otherwise the task is written with the first batch.
func (w *writer) commitAll(items []item, t *task) {
	for len(items) > 0 {
		if t == nil {
			t = w.stall()
		}
		n, size, limit := 1, items[0].size, batchBytes
		if w.log.compactor.nearBound.Load() {
			limit = nearBoundBatchBytes
		}
		for n < len(items) && size+items[n].size <= limit {
			size += items[n].size
			n++
		}
		if t != nil && t.run == nil {
			w.commit(items[:n], t) // Compaction's records are written with the first batch.
			t = nil
		} else {
			w.commit(items[:n], nil)
		}
		items = items[n:]
	}
	if t != nil {
		w.commit(nil, t)
	}
}

// stall returns the next task, or nil if there is none. While disk usage is above the limit that
// compaction enforces, the call blocks until a task arrives, usage falls below that limit, or
// maxStall has passed. This slows appends down without ever stopping them, so compaction keeps up
// with any rate of appends.
func (w *writer) stall() *task {
	m := w.log.compactor
	if !m.overBound.Load() {
		select {
		case t := <-w.tasks:
			return t
		default:
			return nil
		}
	}
	select { // discard a signal from before overBound became true
	case <-m.relieved:
	default:
	}
	if !m.overBound.Load() {
		return nil
	}
	m.trigger()
	timeout := time.NewTimer(maxStall)
	defer timeout.Stop()
	select {
	case t := <-w.tasks:
		return t
	case <-m.relieved:
	case <-m.done:
	case <-timeout.C:
	}
	return nil
}

// commit performs one group commit, with at most one fsync. It then reports the result to
// all appends of the batch. An error stops the log permanently.
func (w *writer) commit(items []item, t *task) {
	w.log.queue.expect(bytesOf(items, t))
	err := w.log.failure.get()
	if err == nil {
		err = w.stage(items, t)
	}
	var took time.Duration
	if err == nil {
		took, err = w.writeAndSync()
	}
	if err == nil && t != nil && t.run != nil {
		err = t.run()
	} else if err != nil {
		w.log.fail(err)
		err = w.log.failure.get()
	}
	if err == nil {
		w.log.counters.appends.Add(uint64(len(items)))
		written := w.batch.size
		if written > 0 {
			w.log.counters.commits.Add(1)
			w.log.counters.written.Add(uint64(written))
		}
		if written > 0 || took > 0 {
			w.log.options.Observe(took, written)
		}
	}
	w.reset()
	w.syncInBackground()
	weight := 0
	for k := range items {
		weight += w.log.queue.weight(&items[k])
		if done := items[k].Done; done != nil {
			done(err)
		}
	}
	w.log.queue.finished(len(items), weight)
	if t != nil {
		t.done <- err
	}
}

// bytesOf returns about how much a batch writes. The task may be nil.
func bytesOf(items []item, t *task) (bytes int) {
	for k := range items {
		bytes += items[k].size
	}
	if t != nil {
		for k := range t.rewritten {
			bytes += len(t.rewritten[k].payload)
		}
	}
	return bytes
}

// stage encodes a batch. The entries that compaction copies must come before the appends, because an
// append may discard a conflicting entry. A copy written after that append would restore the entry.
func (w *writer) stage(items []item, t *task) error {
	if t != nil {
		w.stageTask(t)
	}
	for k := range items {
		if items[k].refill {
			w.stageRefill(&items[k].Append)
		} else if err := w.stageAppend(&items[k].Append); err != nil {
			return err
		}
	}
	if len(w.staged) > 0 {
		for _, g := range w.dirtyCommits {
			if g.commitDirty {
				w.stageHard(g)
			}
		}
		w.dirtyCommits = w.dirtyCommits[:0]
	}
	return nil
}

func (w *writer) stageAppend(a *Append) error {
	g, floor := w.group(a.Group)
	for k := range a.Entries {
		e := &a.Entries[k]
		lowest := floor + 1
		if k > 0 {
			lowest = g.writeLast + 1
		}
		if e.Index < lowest || e.Index > max(g.writeLast, floor)+1 {
			return fmt.Errorf("%w: group %d: an entry with index %d can't be appended to entries %d…%d", errInvalidAppend, a.Group, e.Index, floor+1, g.writeLast)
		}
		if err := checkEntry(a.Group, e); err != nil {
			return err
		}
		w.stageEntry(kindEntry, a.Group, e)
		g.writeLast = e.Index
	}
	if len(a.Entries) > 0 && (!a.Early || w.isSyncedRecordOverdue()) && w.log.options.Fsync == Always {
		w.mustSync = true
	}
	if a.HardState == nil {
		return nil
	}
	was := g.writeHard
	g.writeHard = *a.HardState
	switch {
	case !g.writeHas || was.Term != g.writeHard.Term || was.Vote != g.writeHard.Vote:
		g.writeHas = true
		w.stageHard(g)
		w.mustSync = true
	case was.Commit != g.writeHard.Commit:
		// A commit index alone is not worth a write and an fsync, so it is written with the next batch.
		// This halves the number of fsyncs for a single publisher.
		w.commitOnly = append(w.commitOnly, g)
		if !g.commitDirty {
			g.commitDirty = true
			w.dirtyCommits = append(w.dirtyCommits, g)
		}
	}
	return nil
}

// checkEntry returns an error if e can't be encoded as a record.
func checkEntry(id entry.GroupID, e *Entry) error {
	if e.Index == 0 || int64(len(e.Payload)) > maxRecord-headerSize || e.Kind > maxEntryKind {
		return fmt.Errorf("%w: group %d: index %d: kind %d, payload of %d bytes", errInvalidAppend, id, e.Index, e.Kind, len(e.Payload))
	}
	return nil
}

func (w *writer) stageEntry(k kind, id entry.GroupID, e *Entry) {
	w.add(record{kind: k, entryKind: e.Kind, group: id, term: e.Term, index: e.Index}, e.Payload, place{})
}

// group returns a group and the index of its floor, which is the position of its checkpoint.
func (w *writer) group(id entry.GroupID) (*group, uint64) {
	w.log.mu.RLock()
	g := w.log.mu.groups[id]
	if g != nil {
		floor := g.floor.Index
		w.log.mu.RUnlock()
		return g, floor
	}
	w.log.mu.RUnlock()
	w.log.mu.Lock()
	defer w.log.mu.Unlock()
	g = w.log.mu.group(id)
	return g, g.floor.Index
}

func (w *writer) stageHard(g *group) {
	var vote [voteSize]byte
	binary.LittleEndian.PutUint64(vote[:], g.writeHard.Vote)
	h := g.writeHard
	w.add(record{kind: kindHardState, group: g.id, term: h.Term, index: h.Commit, vote: h.Vote}, vote[:], place{})
	g.commitDirty = false
}

func (w *writer) stageTask(t *task) {
	for k := range t.rewritten {
		m := &t.rewritten[k]
		if k := w.rewriteKind(m.group, m.index, m.from); k != 0 {
			w.add(record{kind: k, entryKind: m.entryKind, group: m.group, term: m.term, index: m.index}, m.payload, m.from)
		}
	}
	if t.front != nil {
		for _, g := range w.renewHardStates(t.front.id) {
			w.stageHard(g)
		}
		w.add(record{kind: kindFront, index: t.front.first}, nil, place{})
	}
	if t.seals {
		w.addCheck()
		w.batch.endSegment()
	}
	// A rewritten entry must be durable before its old segment is dropped. Earlier appends must be
	// durable before a checkpoint takes effect.
	w.mustSync = true
}

func (w *writer) rewriteKind(id entry.GroupID, i uint64, from place) kind {
	w.log.mu.RLock()
	defer w.log.mu.RUnlock()
	return w.log.mu.rewriteKind(id, i, from)
}

// renewHardStates returns the groups whose hard state must be written again before the segments older than
// the given one are dropped. Their hard state lies in such a segment, or its commit index was below their
// floor and is now raised to it. Once the entries below the floor are gone, only that index lets Open
// notice a lost checkpoint.
func (w *writer) renewHardStates(id uint32) []*group {
	w.log.mu.RLock()
	defer w.log.mu.RUnlock()
	var groups []*group
	for _, g := range w.log.mu.sorted() {
		if g.hasHard && (g.hardSegment < id || g.writeHard.Commit < g.floor.Index) {
			g.writeHard.Commit = max(g.writeHard.Commit, g.floor.Index)
			groups = append(groups, g)
		}
	}
	return groups
}

// add appends a record to the batch. If a kindSynced record is due, that record is appended first.
func (w *writer) add(r record, payload []byte, old place) {
	if len(w.staged) == 0 && w.synced && w.syncedRecordDue {
		w.syncedRecordDue = false
		w.add(record{kind: kindSynced}, nil, place{})
	}
	inBatch := len(w.batch.bytes)
	segment := w.batch.add(&r, payload)
	if r.hasMarks() {
		w.parity.unmarked = append(w.parity.unmarked, unmarked{payload, inBatch, r.offset + headerSize})
	}
	w.staged = append(w.staged, staged{r, segment, old})
	if len(payload) >= urgentEntryBytes {
		w.parity.isUrgent = true
	}
	if r.kind != kindSynced {
		w.end = w.batch.sequence
	}
	if w.batch.offset >= w.batch.limit {
		w.addCheck()
	}
}

// addCheck appends a check record, if any records of the batch wait for one.
func (w *writer) addCheck() {
	if w.batch.unchecked > 0 {
		w.add(checkRecord(w.batch.unchecked, w.batch.secondSum), nil, place{})
	}
}
