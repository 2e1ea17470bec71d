package log

import (
	"fmt"
	"time"
)

// An early append (Append.Early) is done once it is written. If a whole batch is early, its fsync
// runs on another goroutine, and the writer goes on writing. Any other batch waits for that fsync,
// and then syncs on the writer's goroutine. So only one fsync runs at a time. That matters, because
// the kernel reports a write error to only one of two concurrent fsyncs.
//
// Open cuts the log off at the first invalid record. So a power failure loses only a suffix of the
// appends, and an append that is durable makes all earlier ones durable, in all groups.

// backgroundSyncInterval is the shortest time between the starts of two fsyncs in the background. Nobody
// waits for them, and a fast disk would otherwise spend more CPU time on them than the broker on its clients.
const backgroundSyncInterval = 2 * time.Millisecond

// backgroundSync is the result of an fsync that ran beside the writer.
type backgroundSync struct {
	upto int64  // the end of the newest segment's records when the fsync began
	end  uint64 // writer.end when the fsync began
	side int    // the length of the side index's body when the fsync began
	took time.Duration
	err  error
}

// isSyncedRecordOverdue reports whether the next batch must wait for its fsync, even if it is early.
// While writes overlap every fsync, the writer can add no "synced" record, and only the file with the
// synced end would tell damage in that stretch from a torn tail. So the stretch may be about as long as one group commit, and no longer.
func (w *writer) isSyncedRecordOverdue() bool { return !w.synced && w.unmarked >= batchBytes }

// syncInBackground starts an fsync of the early appends, unless there are none or an fsync is running.
// If the last one began too recently, the call sets w.syncDue instead.
func (w *writer) syncInBackground() {
	if w.synced || w.syncing != nil || w.log.options.Fsync != Always || w.log.failure.get() != nil {
		return
	}
	began := time.Now()
	if wait := w.nextSync.Sub(began); wait > 0 {
		if w.syncDue == nil {
			w.syncDue = time.After(wait)
		}
		return
	}
	result, tail, upto, end := make(chan backgroundSync, 1), w.tail, w.written, w.end
	side := len(w.side.body)
	w.syncing, w.syncDue, w.nextSync = result, nil, began.Add(backgroundSyncInterval)
	w.log.queue.setSyncing(began)
	go func() {
		err := tail.SyncData()
		result <- backgroundSync{upto, end, side, time.Since(began), err}
	}()
}

// endBackgroundSync records the result of the running fsync. That fsync does not cover the records
// that were written after it began.
func (w *writer) endBackgroundSync(s backgroundSync) {
	w.syncing = nil
	w.log.queue.setSyncing(time.Time{})
	if s.err != nil {
		w.log.fail(fmt.Errorf("log: sync %s: %w", w.tail.Name(), s.err))
		return
	}
	w.running.extend(&w.side, s.side)
	if err := w.log.syncedEnd.advance(s.end); err != nil {
		w.log.fail(err)
		return
	}
	if s.upto == w.written {
		w.synced, w.syncedRecordDue = true, true
		w.parity.saveSoon()
	}
	w.log.counters.fsyncs.Add(1)
	w.log.options.Observe(s.took, 0)
}

// awaitBackgroundSync waits until no fsync is running. If it had to wait, it returns the error that has
// stopped the log.
func (w *writer) awaitBackgroundSync() error {
	if w.syncing == nil {
		return nil
	}
	w.endBackgroundSync(<-w.syncing)
	return w.log.failure.get()
}

// checkBackgroundSync is called before the writer takes the waiting appends. If one of them needs an
// fsync of its own, the call waits for the running fsync, so that the next batch also gets the appends
// that arrive meanwhile.
func (w *writer) checkBackgroundSync() {
	if len(w.syncing) > 0 || (w.syncing != nil && !w.log.queue.areEarly()) {
		w.endBackgroundSync(<-w.syncing)
	}
}
