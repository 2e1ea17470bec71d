package queuegroup

import (
	"container/heap"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// queueTimers owns one timer for each queue that may have to be deleted. A leader has two such sets: one for
// x-expires (queue_ttl.go), and one for auto-delete queues that wait for a consumer (auto_delete.go). No timer fires
// by itself: the owner calls the method "next" in each round. The zero value has no queues.
type queueTimers struct {
	now    func() time.Time
	queues map[entry.QueueID]*expiringQueue
	checks checkHeap
}

// expiringQueue is the timer of one queue.
type expiringQueue struct {
	id        entry.QueueID
	unusedFor time.Duration // how long the queue may stay unused: x-expires, or the wait for a consumer
	// lastUsed is when the queue was last used, or was last seen to have consumers.
	lastUsed time.Time
	check    time.Time // when the owner next looks at the queue
	index    int       // index in the heap
	// deleting is true while the deletion is pending. The queue can't be used any more, but clients
	// learn that only after the deletion is committed.
	deleting bool
	// ended runs after an auto-delete queue is deleted, and sends the reply to the client that ended the queue's
	// last consumer. It is nil unless autoDelete.endNow has set it.
	ended func()
}

// start drops all timers, and sets the clock for new ones.
func (t *queueTimers) start(now func() time.Time) {
	*t = queueTimers{now: now, queues: make(map[entry.QueueID]*expiringQueue)}
}

// stop drops all timers.
func (t *queueTimers) stop() { *t = queueTimers{} }

// nextCheck returns the time of the earliest check, if there is one.
func (t *queueTimers) nextCheck() (at time.Time, any bool) {
	if len(t.checks) == 0 {
		return time.Time{}, false
	}
	return t.checks[0].check, true
}

// watch starts a queue's timer.
func (t *queueTimers) watch(id entry.QueueID, unusedFor time.Duration) {
	now := t.now()
	q := &expiringQueue{id: id, unusedFor: unusedFor, lastUsed: now, check: now.Add(unusedFor)}
	t.queues[id] = q
	heap.Push(&t.checks, q)
}

func (t *queueTimers) forget(id entry.QueueID) {
	if q := t.queues[id]; q != nil {
		delete(t.queues, id)
		// If the queue is being deleted, setDeleting has already taken it from the heap.
		if !q.deleting {
			heap.Remove(&t.checks, q.index)
		}
	}
}

// used records that a client used a queue. It ignores queues without a timer. It leaves the heap alone, so that a
// use is cheap: the owner sees lastUsed at the next check, and then postpones that check.
func (t *queueTimers) used(id entry.QueueID) {
	if q := t.queues[id]; q != nil {
		q.lastUsed = t.now()
	}
}

// isDeleting reports whether the deletion of an unused queue is pending.
func (t *queueTimers) isDeleting(id entry.QueueID) bool {
	q := t.queues[id]
	return q != nil && q.deleting
}

// next returns a queue whose check is due, or nil. It returns the same queue again until the owner calls checkAt,
// setDeleting or forget.
func (t *queueTimers) next(now time.Time) *expiringQueue {
	if len(t.checks) == 0 || t.checks[0].check.After(now) {
		return nil
	}
	return t.checks[0]
}

func (t *queueTimers) checkAt(q *expiringQueue, at time.Time) {
	q.check = at
	heap.Fix(&t.checks, q.index)
}

func (t *queueTimers) setDeleting(q *expiringQueue) {
	q.deleting = true
	heap.Remove(&t.checks, q.index)
}

// checkHeap orders queues by the time of their next check. It omits queues that are being deleted.
type checkHeap []*expiringQueue

func (h checkHeap) Len() int           { return len(h) }
func (h checkHeap) Less(i, j int) bool { return h[i].check.Before(h[j].check) }

func (h checkHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index, h[j].index = i, j
}

// Push implements heap.Interface.
func (h *checkHeap) Push(x any) {
	q := x.(*expiringQueue)
	q.index = len(*h)
	*h = append(*h, q)
}

// Pop implements heap.Interface.
func (h *checkHeap) Pop() any {
	last := len(*h) - 1
	q := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return q
}
