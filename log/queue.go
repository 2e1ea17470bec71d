package log

import (
	"slices"
	"sync"
	"time"
)

// queue holds the pending appends, bounded in bytes and in count. An append counts against the
// bounds until the writer has finished it.
type queue struct {
	maxBytes, maxAppends int
	wake                 chan struct{} // capacity 1; signals that appends are waiting or the queue is closed
	created              time.Time
	sharesSyncs          bool // appends wait for their fsync, so it pays to gather them

	mu struct {
		sync.Mutex
		space   sync.Cond
		waiting []item
		taken   []item // appends that the writer has taken and not finished, oldest first
		bytes   int    // total weight of the waiting and taken appends
		count   int
		closed  bool
		bursts  bursts
		alarm   *time.Timer // wakes the writer if a burst stays smaller than usual
		// progress is the time when the writer last finished a batch, relative to queue.created. The field
		// slowest is the longest time that a batch has recently taken. A batch's time is measured from the
		// end of the previous batch or from the arrival of the oldest item, whichever is later.
		progress, slowest time.Duration
		syncing           time.Time     // when the fsync that runs in the background began; zero if none runs
		allowance         time.Duration // how long the current batch may take before a stall begins: see expect
	}
}

const (
	// maxSlowest bounds queue.mu.slowest: a disk that takes longer than this for one batch counts as hung.
	maxSlowest = time.Second
	// slowestMemory is roughly how long queue.mu.slowest remembers a slow batch.
	slowestMemory = 10 * time.Second
	// leastWriteRate is in bytes per second. A disk that writes a huge batch at this rate doesn't stall.
	leastWriteRate = 32 << 20
)

type item struct {
	Append
	size   int           // bytes of its records
	since  time.Duration // arrival time, relative to queue.created
	refill bool          // from Log.Refill
}

func newQueue(maxBytes, maxAppends int) *queue {
	q := &queue{maxBytes: maxBytes, maxAppends: maxAppends, wake: make(chan struct{}, 1), created: time.Now()}
	q.mu.space.L = &q.mu
	q.mu.alarm = time.AfterFunc(burstTime, q.signal)
	q.mu.alarm.Stop()
	return q
}

func appendSize(a Append) int {
	n := 0
	for k := range a.Entries {
		n += headerSize + len(a.Entries[k].Payload)
	}
	if a.HardState != nil {
		n += headerSize + voteSize
	}
	return n
}

// weight returns how much an append counts against maxBytes. A huge one counts only in part. It would otherwise block
// all other groups' loops until it is written, and their leaders would be replaced. Its payload is in memory anyway.
func (q *queue) weight(it *item) int { return min(it.size, max(q.maxBytes/4, batchBytes)) }

// push waits for space and adds an append. An append heavier than the bound is added once the queue
// is empty. push returns false if the queue is closed.
func (q *queue) push(a Append, refill bool) bool {
	it := item{Append: a, size: appendSize(a), refill: refill}
	q.mu.Lock()
	for !q.mu.closed && q.mu.count > 0 && (q.mu.bytes+q.weight(&it) > q.maxBytes || q.mu.count >= q.maxAppends) {
		q.mu.space.Wait()
	}
	if q.mu.closed {
		q.mu.Unlock()
		return false
	}
	it.since = time.Since(q.created)
	q.mu.waiting = append(q.mu.waiting, it)
	q.mu.bytes += q.weight(&it)
	q.mu.count++
	wakes := !q.awaitsBurst(&it)
	q.mu.Unlock()
	if wakes {
		q.signal()
	}
	return true
}

// awaitsBurst reports whether the writer may sleep on after a new append: see burst.go. If so, the alarm is set.
// REQUIRES: mu held.
func (q *queue) awaitsBurst(it *item) bool {
	if q.sharesSyncs && len(it.Entries) > 0 && !it.Early && !it.refill {
		if wait := q.mu.bursts.note(it.Group, it.since); wait > 0 {
			q.mu.alarm.Reset(wait)
			return true
		}
	}
	q.mu.alarm.Stop()
	return false
}

func (q *queue) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns all waiting appends. It reuses the given slice to collect later appends. The result
// closed is true if no more appends will come.
func (q *queue) take(empty []item) (items []item, closed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	items, q.mu.waiting = q.mu.waiting, empty
	q.mu.taken = items
	return items, q.mu.closed
}

// expect announces the size of the writer's next batch. The bytes beyond batchBytes get time of their own.
func (q *queue) expect(bytes int) {
	if bytes <= batchBytes {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.allowance = time.Duration(bytes-batchBytes) * time.Second / leastWriteRate
}

// finished frees the space of the appends that the writer has finished.
func (q *queue) finished(count, weight int) {
	q.mu.Lock()
	if since, ok := q.stalledSince(); ok {
		q.noteProgress(time.Since(q.created), since)
	}
	q.mu.taken = q.mu.taken[min(count, len(q.mu.taken)):]
	q.mu.count -= count
	q.mu.bytes -= weight
	q.mu.allowance = 0
	q.mu.Unlock()
	q.mu.space.Broadcast()
}

// stalledSince returns the time since which the writer has made no progress. ok is false if no
// append is pending. REQUIRES: mu held.
func (q *queue) stalledSince() (since time.Duration, ok bool) {
	for _, items := range [][]item{q.mu.taken, q.mu.waiting} {
		if len(items) > 0 {
			return max(items[0].since, q.mu.progress), true
		}
	}
	return 0, false
}

// noteProgress records that the writer has just finished some work. The second argument is the time
// at which the wait for that work began. REQUIRES: mu held.
func (q *queue) noteProgress(now, since time.Duration) {
	forgotten := min(1, float64(now-q.mu.progress)/float64(slowestMemory))
	q.mu.slowest = max(now-since, q.mu.slowest-time.Duration(forgotten*float64(q.mu.slowest)))
	q.mu.slowest = min(q.mu.slowest, maxSlowest)
	q.mu.progress = now
}

// pending implements Log.Pending.
func (q *queue) pending() (since time.Time, slowest time.Duration, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.mu.syncing.IsZero() {
		return q.mu.syncing, q.mu.slowest, true
	}
	stuck, ok := q.stalledSince()
	since = q.created.Add(stuck + q.mu.allowance)
	if !ok || (q.mu.allowance > 0 && time.Now().Before(since)) {
		return time.Time{}, 0, false
	}
	return since, q.mu.slowest, true
}

func (q *queue) setSyncing(since time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.mu.syncing = since
}

// areEarly reports whether all waiting appends are early.
func (q *queue) areEarly() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !slices.ContainsFunc(q.mu.waiting, func(it item) bool { return !it.Early })
}

func (q *queue) isClosed() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.mu.closed
}

func (q *queue) close() {
	q.mu.Lock()
	q.mu.closed = true
	q.mu.Unlock()
	q.mu.space.Broadcast()
	q.signal()
}
