package queue

import (
	"cmp"
	"container/heap"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file is the replicated part of delayed retry, in which a message that returns to its queue pauses before its
// next delivery. "Delayed retry" in doc.go has the rules.
//
// A message has two counts. Its delivery count is compared with the queue's delivery limit, and rises only for some
// reasons of a return: see the table at the constants of Reason. The count "acquired" rises with each return. Without
// delayed retry, it is stored only once the two differ. For example, one message returns three times:
//
//	              without delayed retry       with Retry.AfterFailure
//	reason        delivery count  acquired    delivery count  acquired  pauses
//	1. Nacked     1               not stored  0               1         no
//	2. TimedOut   1               2           0               2         no
//	3. Failed     2               3           1               3         yes
//
// A queue that refuses publishes when it is full counts only its ready messages. To do so, it keeps the totals of its
// unacked messages (queueState.unacked: see overflow.go). A paused message is not ready, so it stays in those totals
// until its pause ends.

// retries is a queue's state for returned messages. A returned message costs 8 bytes, and 28 more
// while it pauses.
type retries struct {
	// acquired counts how often each message has returned, since the delivery count leaves some returns out. A message
	// is added when it returns to a queue with delayed retry, with a pause of its own, or for a blameless reason. Those
	// are TimedOut, Released and SetAside, which never raise the delivery count.
	acquired table[uint32]
	// ends maps the id of each paused message to the end of its pause. Invariant: acquired has each id.
	ends table[int64]
	// order holds the pauses by their ends. It also holds outdated pauses, which "ends" no longer has, because a
	// heap can't look up a message's pause to delete it. Invariants: the first pause is not outdated, and at most
	// half of the pauses are.
	order dueHeap
}

// retrier owns the state of returned messages in all queues (queueState.retries). It counts their returns, and begins
// and ends their pauses.
type retrier struct{ current *currentEntry }

// retriesOf returns a queue's state for returned messages, and creates the state if needed.
func (rt *retrier) retriesOf(q *queueState) *retries {
	if q.retries == nil {
		q.retries = &retries{acquired: table[uint32]{pool: &q.pools.counts}, ends: table[int64]{pool: &q.pools.times}}
	}
	return q.retries
}

// dropOutdated restores the invariants of r.order. It must follow each deletion from r.ends. If more than half of the
// heap is outdated, it builds a new one. Then it pops the first pause until r.ends has that pause with the same end.
// The id alone would not do, because the message may have begun another pause. The amortized cost is O(log pauses) for
// each pause.
func (r *retries) dropOutdated() {
	if len(r.order) > 2*r.ends.live {
		r.rebuildOrder()
	}
	for len(r.order) > 0 {
		if end, _ := r.ends.get(r.order[0].id); end == r.order[0].due {
			return
		}
		r.order.pop()
	}
}

func (r *retries) rebuildOrder() {
	r.order = make(dueHeap, 0, r.ends.live)
	r.ends.each(0, func(id uint64, end int64) bool {
		r.order = append(r.order, dueMessage{end, id})
		return true
	})
	heap.Init(&r.order)
}

// acquired returns how often a message has returned, or 0 if retries.acquired doesn't have the message.
func (q *queueState) acquired(id uint64) uint16 {
	if q.retries == nil {
		return 0
	}
	n, _ := q.retries.acquired.get(id)
	return uint16(n)
}

// nextPauseEnd returns when the queue's first pause ends, or the time "never".
func (q *queueState) nextPauseEnd() int64 {
	if q.retries == nil || len(q.retries.order) == 0 {
		return never
	}
	return q.retries.order[0].due
}

// nextDue returns when the op Due next has work in the queue, or the time "never".
func (q *queueState) nextDue() int64 {
	if q.delayed == nil {
		return q.nextPauseEnd()
	}
	return min(q.delayed.nextDue(), q.nextPauseEnd())
}

// describePauses counts a queue's paused messages as delayed. In a queue that is leaving the group they count as
// ready, because they are copied with the ready messages: see Machine.depart.
func (q *queueState) describePauses(info *Info) {
	if q.retries == nil || q.retries.ends.live == 0 || q.departed {
		return
	}
	if info.Delayed == 0 || q.nextPauseEnd() < info.NextDue {
		info.NextDue = q.nextPauseEnd()
	}
	info.Delayed += uint64(q.retries.ends.live)
	info.Messages -= uint64(q.retries.ends.live)
}

// applyReturn applies a Requeue or a Return.
func (rt *retrier) applyReturn(q *queueState, op *Op, fx *Effects) {
	why, chosen := Failed, time.Duration(0)
	if op.Kind == Return {
		why, chosen = op.Reason, op.Pause
	}
	var paused uint64
	for _, r := range op.Ranges {
		paused += rt.returnRange(q, r, why, chosen)
	}
	change := Change{q.id, fx.keep(op.Ranges)}
	if paused > 0 {
		fx.Paused = append(fx.Paused, PausedMessages{change, paused})
		fx.DueChanged = append(fx.DueChanged, q.id)
	}
	fx.Requeued = append(fx.Requeued, change)
	rt.current.touch(q, fx)
}

// returnRange counts the return of the messages in a range, and returns how many of them begin a pause. The
// argument "chosen" is the pause that their consumer has chosen, or 0.
func (rt *retrier) returnRange(q *queueState, r entry.Range, why Reason, chosen time.Duration) (paused uint64) {
	// If no message can pause or needs a count of its returns, it is enough to raise the delivery counts.
	if q.retries == nil && !q.settings.Retry.storesAcquired(why, chosen) {
		q.requeue(r)
		return 0
	}
	q.updateRecords(r, func(id uint64, one *record) bool {
		if rt.returnOne(q, id, one, why, chosen) {
			paused++
		}
		return true
	})
	return paused
}

// storesAcquired reports whether a return adds its message to retries.acquired.
func (r *Retry) storesAcquired(why Reason, chosen time.Duration) bool {
	return r.Enabled() || why.isBlameless() || chosen > 0
}

// returnOne counts the return of a message, and reports whether the message begins a pause.
func (rt *retrier) returnOne(q *queueState, id uint64, r *record, why Reason, chosen time.Duration) (pauses bool) {
	// A dropped message is never delivered again. For a message that pauses, the return is a repetition.
	if r.deliveries() == droppedCount || q.isPaused(id) {
		return false
	}
	retry := &q.settings.Retry
	var acquired uint32
	if q.acquired(id) > 0 || retry.storesAcquired(why, chosen) { // Otherwise the delivery count covers all its returns.
		acquired = rt.raiseAcquired(q, id, r.deliveries())
	}
	if retry.raisesDeliveryCount(why) {
		countDelivery(id, r)
	}
	// The leader is about to remove a message above the delivery limit, so that message needs no pause.
	isAboveLimit := q.settings.LimitsDeliveries && r.deliveries() > q.settings.DeliveryLimit
	if isAboveLimit || (chosen == 0 && !retry.pausesAfter(why)) {
		q.subtractUnacked(1, uint64(q.bodySizeOf(id)))
		return false
	}
	if why == SetAside {
		retry = &asideRetry
	}
	rt.beginPause(q, id, cmp.Or(chosen, retry.pause(r.deliveries(), acquired)))
	return true // The length limit treats the message as unacked until the pause ends.
}

// raiseAcquired counts a return in retries.acquired, and returns the new count.
func (rt *retrier) raiseAcquired(q *queueState, id uint64, deliveries uint32) uint32 {
	// Earlier returns may be recorded only in the delivery count, so go on from the higher of the two counts.
	acquired := min(max(uint32(q.acquired(id)), deliveries)+1, math.MaxUint16)
	rt.retriesOf(q).acquired.put(id, acquired)
	return acquired
}

func (q *queueState) isPaused(id uint64) (paused bool) {
	if q.retries != nil {
		_, paused = q.retries.ends.get(id)
	}
	return paused
}

// beginPause makes a message pause. REQUIRES: q.retries.acquired has the message.
func (rt *retrier) beginPause(q *queueState, id uint64, length time.Duration) {
	// The end stays below "never", which nextPauseEnd returns for a queue without pauses.
	end := min(deadline(rt.current.now, length), never-1)
	q.retries.ends.put(id, end)
	q.retries.order.push(dueMessage{end, id})
}

// endPauses ends the pauses that are over at the time of the batch: the earliest first, and at most
// limit. It returns how many pauses it has ended.
func (rt *retrier) endPauses(q *queueState, limit int, fx *Effects) (n int) {
	// fx.ranges is the memory behind the ranges in fx. The ended pauses are collected at its end.
	first := len(fx.ranges)
	now := min(rt.current.now, never-1) // At the time "never", even a queue without pauses would seem due.
	for ; n < limit && q.nextPauseEnd() <= now; n++ {
		id := q.retries.order[0].id
		q.endPause(id)
		fx.ranges = append(fx.ranges, entry.Range{First: entry.MessageID(id), Last: entry.MessageID(id)})
	}
	if n > 0 {
		fx.Unpaused = append(fx.Unpaused, Change{q.id, fx.ranges[first : first+n : first+n]})
		rt.current.touch(q, fx)
	}
	return n
}

// endPause makes a paused message ready. The caller lists it in Effects.Unpaused.
func (q *queueState) endPause(id uint64) {
	q.retries.ends.delete(id)
	q.retries.dropOutdated()
	q.subtractUnacked(1, uint64(q.bodySizeOf(id)))
}

// applyRetried gives a restored or relocated message the state from its op Retried.
func (rt *retrier) applyRetried(q *queueState, id uint64, s RetryState, fx *Effects) {
	// A message with such a state has returned at least once, and a table can't store 0.
	rt.retriesOf(q).acquired.put(id, max(uint32(s.Acquired), 1))
	if s.Pause <= 0 {
		return
	}
	rt.beginPause(q, id, s.Pause)
	// The length limit treats the message as unacked until the pause ends.
	if q.settings.Refuses() {
		q.unacked = q.unacked.plus(1, int64(q.bodySizeOf(id)))
	}
	ids := entry.Range{First: entry.MessageID(id), Last: entry.MessageID(id)}
	fx.Paused = append(fx.Paused, PausedMessages{Change: Change{q.id, fx.keep([]entry.Range{ids})}})
	fx.DueChanged = append(fx.DueChanged, q.id)
}

// removeRetries forgets the returns of the messages in an inclusive range of ids. REQUIRES:
// q.retries is not nil.
func (q *queueState) removeRetries(first, last uint64, fx *Effects) {
	r, paused := q.retries, q.retries.ends.live
	r.acquired.deleteRange(first, last, func(uint64, uint32) {})
	r.ends.deleteRange(first, last, func(uint64, int64) {})
	if r.ends.live < paused {
		r.dropOutdated()
		fx.DueChanged = append(fx.DueChanged, q.id)
	}
	if r.acquired.live == 0 {
		q.retries = nil
	}
}

// retriesImage is a snapshot of a queue's retries, and a section of a checkpoint.
type retriesImage struct {
	acquired tableImage[uint32]
	ends     tableImage[int64]
}

func (*retriesImage) tag() byte { return sectionRetries }

func (r *retriesImage) append(out *blockWriter, b []byte) []byte {
	return r.ends.append(out, r.acquired.append(out, b, appendUvarint32), appendTime)
}

// retryState is Machine.RetryState for a snapshot.
func (q *queueImage) retryState(id uint64, now int64) RetryState {
	for _, s := range q.sections {
		if r, ok := s.(*retriesImage); ok {
			acquired, _ := r.acquired.find(id)
			end, _ := r.ends.find(id)
			return RetryState{uint16(acquired), time.Duration(max(end, now) - now)}
		}
	}
	return RetryState{}
}

// restore reads what retriesImage.append wrote.
func (rt *retrier) restore(in *blockReader, q *queueState) {
	r := rt.retriesOf(q)
	readTable(in, &r.acquired, q.has, func() uint32 { return uint32(in.atMost(math.MaxUint16)) })
	readTable(in, &r.ends, func(id uint64) bool { return q.acquired(id) > 0 }, in.groupTime)
	r.rebuildOrder()
	if r.acquired.live == 0 {
		in.fail("retries")
	}
}
