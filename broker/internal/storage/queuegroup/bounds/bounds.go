// Package bounds finds subscribers whose in-memory queues take too much memory.
//
// A subscriber is a client with in-memory queues of its own. If it stops reading, those queues grow without end. So a
// Watcher surveys them for package backlogs, and reports the subscribers that must go. An operator may also give each
// subscriber a fixed limit in bytes, its Bound.
package bounds

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// While any broker is low on memory, a stuck subscriber is reported, however small a part of that memory it
// takes. To find one, the watcher checks each large queue once per
// lookTime. Such a check is called a look. A queue is large if it takes more than stuckBytes, or more than its bound.
// The subscriber is stuck if a large queue has settled no message during StuckLooks looks in a row.
const (
	stuckBytes = 256 << 10
	StuckLooks = 10
	lookTime   = time.Second
)

// A queue with at most fewMessages doesn't count towards its bound, because a single message may exceed the bound.
const fewMessages = 2

// Bound limits the memory of one subscriber's queues. The watcher only reports; it drops nothing.
type Bound struct {
	Subscriber    string // its id; if Watch gets several Bounds with one id, the first applies
	Bytes         int64  // the limit for the ready and unacked messages of all its queues
	IsLowOnMemory func() bool
	IsHeldUp      func() bool // the broker itself delays the deliveries, so the subscriber is not stuck
	// Exceeded gets the queues, their messages and their memory. It runs once, on the loop's goroutine, and must not block.
	Exceeded func(queues []entry.QueueID, messages uint64, bytes int64)
}

// Watcher owns the bounds of one group's subscribers.
type Watcher struct {
	replica *replica.Replica

	queues      map[entry.QueueID]*boundQueue
	subscribers map[string]*subscriber
	leaving     map[entry.QueueID]int64 // the memory that is freed with the deletion of a queue: see Watcher.end
}

// NewWatcher returns a watcher without queues.
func NewWatcher(r *replica.Replica) *Watcher {
	return &Watcher{replica: r, queues: make(map[entry.QueueID]*boundQueue)}
}

type subscriber struct {
	Bound
	queues  map[entry.QueueID]*boundQueue
	counted int64 // Invariant: it is the sum of the queues' counted bytes
}

type boundQueue struct {
	of             *subscriber
	counted        int64 // the bytes that counted towards the bound at the last check
	hasLookPending bool  // a look is scheduled
	idleLooks      int   // the looks since a message was last settled
}

// count sets the queue's counted bytes, and updates its subscriber's sum.
func (b *boundQueue) count(bytes int64) {
	b.of.counted += bytes - b.counted
	b.counted = bytes
}

// Watch watches a queue until it is deleted. A queue doesn't count towards the bound while it has a length limit of
// its own. Safe from any goroutine. REQUIRES: the group is in memory.
func (w *Watcher) Watch(q entry.QueueID, b Bound) {
	w.replica.Loop.Call(func() { w.add(q, b) })
}

func (w *Watcher) add(q entry.QueueID, b Bound) {
	if _, exists := w.replica.State.Queue(q); !exists {
		return
	}
	s := w.subscribers[b.Subscriber]
	if s == nil {
		s = &subscriber{Bound: b, queues: make(map[entry.QueueID]*boundQueue)}
		base.Put(&w.subscribers, b.Subscriber, s)
	}
	s.queues[q] = &boundQueue{of: s}
	w.queues[q] = s.queues[q]
}

// unwatch stops watching a queue, and forgets a subscriber that has no queue left.
func (w *Watcher) unwatch(q entry.QueueID) {
	b := w.queues[q]
	if b == nil {
		return
	}
	b.count(0)
	delete(w.queues, q)
	delete(b.of.queues, q)
	if len(b.of.queues) == 0 {
		delete(w.subscribers, b.of.Subscriber)
	}
}

// Applied checks the queues that an applied entry has changed.
func (w *Watcher) Applied(fx *queue.Effects) {
	if len(w.queues) == 0 && len(w.leaving) == 0 {
		return
	}
	for _, q := range fx.Deleted {
		w.unwatch(q)
		delete(w.leaving, q)
	}
	for _, c := range fx.Settled {
		if b := w.queues[c.Queue]; b != nil {
			b.idleLooks = 0
		}
	}
	// fx.Touched includes each queue whose messages the entry has changed.
	for _, q := range fx.Touched {
		if b := w.queues[q]; b != nil {
			w.checkBound(q, b)
		}
	}
}

// memoryOf returns the bytes that a queue's messages take: the queue's bookkeeping for them, plus their contents.
func (w *Watcher) memoryOf(q entry.QueueID) int64 {
	use := w.replica.State.MemoryUse(nil, q)
	return use.Messages + use.Contents
}

// recount updates a queue's share of its bound. It reports whether the queue has a length limit of its own.
func (w *Watcher) recount(q entry.QueueID, b *boundQueue) (hasOwnLimit bool) {
	info, _ := w.replica.State.Queue(q)
	hasOwnLimit = info.Settings.LimitsLength || info.Settings.LimitsBytes
	if hasOwnLimit || info.Messages <= fewMessages {
		b.count(0)
	} else {
		b.count(w.memoryOf(q))
	}
	return hasOwnLimit
}

// isFull reports whether a subscriber exceeds its bound. It recounts all the subscriber's queues before it returns
// true, because they may have shrunk since their last checks.
func (w *Watcher) isFull(s *subscriber) bool {
	if s.counted <= s.Bytes {
		return false
	}
	for q, b := range s.queues {
		w.recount(q, b)
	}
	return s.counted > s.Bytes
}

// checkBound reports a queue's subscriber if it is stuck or exceeds its bound. Otherwise, if the queue is large,
// checkBound schedules the next look.
func (w *Watcher) checkBound(q entry.QueueID, b *boundQueue) {
	hasOwnLimit := w.recount(q, b)
	holdsMuch := w.memoryOf(q) > min(stuckBytes, b.of.Bytes)
	if !holdsMuch || b.of.IsHeldUp() {
		b.idleLooks = 0
	}
	isStuck := !hasOwnLimit && b.idleLooks >= StuckLooks && b.of.IsLowOnMemory()
	if isStuck || w.isFull(b.of) {
		w.reportExceeded(b.of)
		return
	}
	if holdsMuch && !b.hasLookPending {
		b.hasLookPending = true
		w.replica.Loop.CallLater(lookTime, func() { w.look(q, b) })
	}
}

// reportExceeded calls Bound.Exceeded. It stops watching the subscriber's queues, so that it reports only once.
func (w *Watcher) reportExceeded(s *subscriber) {
	var messages uint64
	var bytes int64
	queues := slices.Sorted(maps.Keys(s.queues))
	for _, q := range queues {
		info, _ := w.replica.State.Queue(q)
		messages += info.Messages
		bytes += w.memoryOf(q)
		w.unwatch(q)
	}
	s.Exceeded(queues, messages, bytes)
}

// look counts one more look without a settled message, and checks the queue again if it is still watched.
func (w *Watcher) look(q entry.QueueID, b *boundQueue) {
	b.hasLookPending = false
	b.idleLooks++
	if w.queues[q] == b {
		w.checkBound(q, b)
	}
}
