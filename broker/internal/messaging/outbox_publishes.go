package messaging

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the outbox's methods for what a client sends: they admit submissions, turn outcomes into confirms,
// and keep the counters.

// inFlight is what a connection has handed to its groups. The outbox's mutex guards it.
type inFlight struct {
	submissions gateway.Window // to all groups
	// deadLetters counts the rejected messages that are not dead-lettered yet. They have a
	// window of their own because dead-lettering may take long.
	deadLetters gateway.Window
	marks       []*Mark // those that have submissions in flight
	failed      bool    // a submission has failed: see Connection.AwaitStored
	refused     bool    // a publish without a confirm was refused: see Connection.TakeRefused
}

// tryReserve reserves the given number of bytes for a submission to a group, if they fit or if
// mustNotWait is true. It reports whether it reserved the bytes. In both cases, it adds the
// caller's local counts (the tally) to the shared counters.
func (o *outbox) tryReserve(to *groupWindow, size int, counted *tally) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	counted.relocateTo(&o.mu.totals)
	if !o.mustNotWait() && !(o.mu.submissions.Fits(size) && to.fits(size)) {
		return false
	}
	o.mu.submissions.Add(size)
	to.add(size)
	return true
}

// reserveFor reserves the given number of bytes for a submission to a group. It blocks until they fit
// or until mustNotWait is true.
func (o *outbox) reserveFor(to *groupWindow, size int) {
	o.reserve(&o.mu.submissions, size)
	w := &budget.Waiter{Wake: o.wake}
	o.mu.Lock()
	for !to.fits(size) && !o.mustNotWait() {
		if !to.shared.Enlist(w) {
			o.room.Wait()
		}
	}
	to.add(size)
	o.mu.Unlock()
	to.shared.Leave(w)
}

// awaitRoom blocks until a shared window has room, mustNotWait is true, or the connection is
// ending. It then calls the function take, which claims the room before the next waiter is woken. A
// timeout of 0 means no timeout. On timeout awaitRoom returns false, and w keeps its place in line.
func (o *outbox) awaitRoom(w *budget.Waiter, shared *budget.Budget, timeout time.Duration, take func(hasRoom bool)) bool {
	o.mu.Lock()
	until := time.Now().Add(timeout)
	if timeout > 0 {
		defer time.AfterFunc(timeout, o.wake).Stop()
	}
	hasRoom := shared.HasRoom()
	for !hasRoom && !o.mustNotWait() && !o.mu.ending {
		if timeout > 0 && !time.Now().Before(until) {
			o.mu.Unlock()
			return false
		}
		if !shared.Enlist(w) {
			o.room.Wait()
		}
		hasRoom = shared.HasRoom()
	}
	take(hasRoom)
	o.mu.Unlock()
	shared.Leave(w)
	return true
}

// reserve reserves the given number of bytes in one of the connection's windows. It blocks until they
// fit or until mustNotWait is true.
func (o *outbox) reserve(w *gateway.Window, size int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for !w.Fits(size) && !o.mustNotWait() {
		o.room.Wait()
	}
	w.Add(size)
}

// release removes the given number of bytes from one of the connection's windows. REQUIRES: mu held.
func (o *outbox) release(w *gateway.Window, size int) {
	w.Remove(size)
	o.room.Broadcast()
}

// complete queues the confirms and nacks of a submission, and takes the submission out of the windows. Both happen
// in one step, so that awaitCompleted never sees an empty window while a confirm is missing. The caller must then
// call WakeNext on the group's shared window.
func (o *outbox) complete(s *submission, v verdict) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range s.confirms {
		nack := v.nacksAll || r.refused
		if v.failed {
			r.to.failedPublish.Store(true)
		}
		if r.shared != nil {
			r.shared.left--
			r.shared.refused = r.shared.refused || nack
			if r.shared.left > 0 {
				continue
			}
			nack = r.shared.refused
		}
		o.putConfirms(r.to, r.first, r.last, nack)
		if !nack {
			o.mu.totals.counts.Confirm += r.last - r.first + 1
		}
	}
	for _, ch := range s.ackers {
		ch.out.acks.complete(s, v)
	}
	o.mu.failed = o.mu.failed || v.failed
	o.mu.refused = o.mu.refused || v.untold
	s.buffer.provisional = s.buffer.provisional || v.provisional
	s.buffer.window.release(s.size)
	if len(o.mu.marks) > 0 {
		o.countForMarks(s)
	}
	o.release(&o.mu.submissions, s.size)
}

// confirmUnroutable confirms or nacks a publish that has reached no queue.
func (o *outbox) confirmUnroutable(ch *Channel, tag uint64, nack bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if nack {
		ch.failedPublish.Store(true)
	} else {
		o.mu.totals.counts.Confirm++
	}
	o.putConfirms(ch, tag, tag, nack)
}

// failPublish records that a publish was not submitted. It nacks the publish, unless the tag is 0.
func (o *outbox) failPublish(ch *Channel, tag uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.failed = true
	if tag != 0 {
		ch.failedPublish.Store(true)
		o.putConfirms(ch, tag, tag, true)
	}
}

// putConfirms notes that the publishes with tags in [first, last] are confirmed, or nacked. The confirms
// are encoded only when the writer takes them, so that one can cover as many publishes as possible.
// REQUIRES: mu held.
func (o *outbox) putConfirms(ch *Channel, first, last uint64, nack bool) {
	ch.traceConfirms(first, last, nack)
	c := &ch.out.confirms
	c.total += last - first + 1
	if !nack {
		c.stored += last - first + 1
	}
	if c.closed {
		return
	}
	c.tags.Add(first, last, nack)
	if !c.listed {
		c.listed = true
		o.mu.confirms = append(o.mu.confirms, ch)
	}
	o.signal()
}

// arePipelining reports whether all publishers in a submission keep sending without waiting for a
// confirm.
func (o *outbox) arePipelining(publishes []confirmRange) bool {
	if len(publishes) == 0 {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	all := true
	for _, r := range publishes {
		c := &r.to.out.confirms
		all = c.pace.IsPipelining(r.to.published.Load()-c.total) && all
	}
	return all
}

// refuseOrphans returns the results with a refusal for each mandatory publish whose queues were all
// deleted. A queue leaves its group before it leaves the topology, so such a publish still had a
// route. Its body is gone and can't be returned, and an ack alone would say that a queue has it.
// A publish to several groups is refused once the last of those groups has reported no queue.
func (o *outbox) refuseOrphans(ranges []confirmRange, results []queue.OpResult) []queue.OpResult {
	o.mu.Lock()
	defer o.mu.Unlock()
	results = slices.Clone(results)
	for i, result := range results {
		for len(ranges) > 0 && ranges[0].op+int(ranges[0].last-ranges[0].first) < result.Op {
			ranges = ranges[1:]
		}
		if result.Code != queue.NoQueue || len(ranges) == 0 || ranges[0].op > result.Op || !ranges[0].mandatory {
			continue
		}
		if shared := ranges[0].shared; shared != nil {
			shared.possible--
			if shared.possible > 0 {
				continue
			}
		}
		results[i].Code = queue.Full
	}
	return results
}

// awaitCompleted waits until nothing is in flight, and the writer has taken all confirms. It returns false
// if the connection closes first.
func (o *outbox) awaitCompleted() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.mu.submissions.Count+o.mu.deadLetters.Count+len(o.mu.confirms) > 0 {
		if o.mustNotWait() {
			return false
		}
		o.room.Wait()
	}
	return true
}

// awaitStored is like awaitCompleted, but also returns false if a submission has failed since the last call.
func (o *outbox) awaitStored() bool {
	if !o.awaitCompleted() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	failed := o.mu.failed
	o.mu.failed = false
	return !failed
}

// takeRefused reports whether a group has refused a publish without a confirm since the last call.
func (o *outbox) takeRefused() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	refused := o.mu.refused
	o.mu.refused = false
	return refused
}

// takeProvisional returns those of the buffers that had provisional submissions since the last call.
func (o *outbox) takeProvisional(all map[entry.GroupID]*groupBuffer) (buffers []*groupBuffer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, b := range all {
		if b.provisional {
			b.provisional = false
			buffers = append(buffers, b)
		}
	}
	return buffers
}

// beginDeadLetters counts a channel's rejected messages until endDeadLetters. It blocks until their size fits
// or until mustNotWait is true.
func (o *outbox) beginDeadLetters(ch *Channel, size int) {
	o.reserve(&o.mu.deadLetters, size)
	o.mu.Lock()
	defer o.mu.Unlock()
	ch.out.dying.count++
}

// endDeadLetters undoes beginDeadLetters. After the channel's last rejection, it calls the callbacks of afterDeadLetters.
// After a failure, awaitStored promises nothing.
func (o *outbox) endDeadLetters(ch *Channel, size int, failed bool) {
	o.mu.Lock()
	o.mu.failed = o.mu.failed || failed
	o.release(&o.mu.deadLetters, size)
	waiting := ch.out.dying.finishOne()
	o.mu.Unlock()
	for _, done := range waiting {
		done()
	}
}

// afterDeadLetters calls done once the channel's rejections are dead-lettered. The answer to Close waits
// for that, because a client may remove the dead letters' binding as soon as it has the answer.
func (o *outbox) afterDeadLetters(ch *Channel, done func()) {
	o.mu.Lock()
	waits := ch.out.dying.count > 0
	if waits {
		ch.out.dying.waiting = append(ch.out.dying.waiting, done)
	}
	o.mu.Unlock()
	if !waits {
		done()
	}
}

// awaitDeadLetters waits until the messages that the connection has handed over are dead-lettered.
func (o *outbox) awaitDeadLetters() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for o.mu.deadLetters.Count > 0 && !o.mustNotWait() {
		o.room.Wait()
	}
}

// count moves a goroutine's tally to the shared counters.
func (o *outbox) count(t *tally) {
	if t.isEmpty() {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	t.relocateTo(&o.mu.totals)
}

// totals returns the connection's counters.
func (o *outbox) totals() totals {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.mu.totals
}

// figuresOf returns a channel's counters, the number of its consumers, and how many of its publishes have a confirm or a nack.
func (o *outbox) figuresOf(ch *Channel) (counts figures.Counters, consumers int, answered uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	counts = ch.out.counts
	counts.Confirm = ch.out.confirms.stored
	return counts, len(ch.out.tags), ch.out.confirms.total
}
