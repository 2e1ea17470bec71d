package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// inFlight owns what a connection has handed to its groups, until they answer. It turns their answers into confirms.
// A window limits the submissions in flight: the connection has its own, and all connections share one for each
// group. Safe from any goroutine.
//
// A submission passes these methods:
//
//  1. tryReserve takes its bytes from the windows, before it goes to its group.
//  2. refuseOrphans corrects the group's results for mandatory publishes that have reached no queue.
//  3. complete queues its confirms and nacks, and gives the bytes back.
//
// A protocol's answer may promise that all earlier publishes are stored, even those without confirms. So complete also
// notes three kinds of outcome. Each has a method that reports it, and clears the note:
//
//	failed        a publish is not stored, and no queue's limit is the reason    awaitStored
//	refused       a queue has refused a publish, and no nack reports that        takeRefused
//	provisional   it has succeeded before the disks of a majority have it        takeProvisional
type inFlight struct {
	outbox   *output
	counters *counters

	// The outbox's lock guards these fields.
	windows outbox.Windows
	marks   []*Mark // each waits for the submissions that were in flight at a call of Connection.Mark
	failed  bool    // a submission has failed since the last awaitStored
	refused bool    // a publish without a confirm was refused since the last takeRefused
}

// tryReserve reserves the given number of bytes for a submission to a group, if they fit or if the connection is
// closing and must not wait. It reports whether it reserved the bytes. In both cases, it adds the caller's local
// counts (the tally) to the shared counters.
func (f *inFlight) tryReserve(to *outbox.GroupWindow, size int, counted *tally) bool {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	counted.moveTo(&f.counters.sum)
	return f.windows.TryReserve(to, size)
}

// complete queues the confirms and nacks of a submission, and takes the submission out of the windows. Both happen
// in one step, so that awaitCompleted never sees an empty window while a confirm is missing. The caller must then
// call WakeNext on the group's shared window.
func (f *inFlight) complete(s *submission, v verdict) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	for _, r := range s.confirms {
		f.answerRange(r, v)
	}
	for _, ch := range s.ackers { // These channels have acks in the submission, and their close waits for those.
		ch.out.acks.complete(s, v)
	}
	f.failed = f.failed || v.failed
	f.refused = f.refused || v.untold // "untold" is a refusal that no nack reports.
	s.buffer.provisional = s.buffer.provisional || v.provisional
	s.buffer.window.Release(s.size)
	if len(f.marks) > 0 {
		f.countForMarks(s)
	}
	f.windows.Release(&f.windows.Submissions, s.size)
}

// answerRange queues the confirms or the nacks for a range. REQUIRES: the outbox's lock is held.
func (f *inFlight) answerRange(r confirmRange, v verdict) {
	if v.failed { // The nack is the cluster's fault, not a queue's refusal: see Channel.HasFailedPublish.
		r.to.failedPublish.Store(true)
	}
	nack := v.nacksAll || r.refused
	// A publish to several groups is answered after its last group, and nacked if any group has refused it.
	if shared := r.shared; shared != nil {
		shared.left--
		shared.refused = shared.refused || nack
		if shared.left > 0 {
			return
		}
		nack = shared.refused
	}
	f.putConfirms(r.to, r.first, r.last, nack)
	if !nack {
		f.counters.sum.counts.Confirm += r.last - r.first + 1
		r.to.counts.confirmed(r.exchange, r.last-r.first+1)
	}
}

// confirmUnroutable confirms or nacks a publish that has reached no queue.
func (f *inFlight) confirmUnroutable(c *confirms, exchange *routing.ExchangeCounts, tag uint64, nack bool) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	if nack {
		c.failedPublish.Store(true)
	} else {
		f.counters.sum.counts.Confirm++
		c.counts.confirmed(exchange, 1)
	}
	f.putConfirms(c, tag, tag, nack)
}

// failPublish records that a publish was not submitted. It nacks the publish, unless the tag is 0, which stands for
// a channel without confirms.
func (f *inFlight) failPublish(c *confirms, tag uint64) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	f.failed = true
	if tag != 0 {
		c.failedPublish.Store(true)
		f.putConfirms(c, tag, tag, true)
	}
}

// putConfirms counts and queues the confirms or nacks for the tags in [first, last]. REQUIRES: the outbox's lock is held.
func (f *inFlight) putConfirms(c *confirms, first, last uint64, nack bool) {
	c.tracer.traceConfirms(first, last, nack)
	c.total += last - first + 1
	if !nack {
		c.stored += last - first + 1
	}
	f.outbox.PutConfirms(&c.unsent, first, last, nack)
}

// arePipelining reports whether all publishers in a submission keep sending without waiting for a
// confirm.
func (f *inFlight) arePipelining(publishes []confirmRange) bool {
	if len(publishes) == 0 {
		return false
	}
	f.outbox.Lock()
	defer f.outbox.Unlock()
	all := true
	for _, r := range publishes {
		c := r.to
		// IsPipelining also records the number of unconfirmed publishes, so it must run for every range.
		all = c.pace.IsPipelining(r.to.published.Load()-c.total) && all
	}
	return all
}

// refuseOrphans returns the results with a refusal for each orphan: a mandatory publish whose queues were all deleted.
//
// A queue leaves its group before it leaves the topology, so a publish can have a route and still reach no queue. The
// group then reports NoQueue. A mandatory publish should be returned to the client, but its body is no longer in
// memory. A confirm without a return would tell the client that a queue has the message, so the publish is nacked
// instead. A publish to several groups is refused once the last of those groups has reported no queue.
func (f *inFlight) refuseOrphans(ranges []confirmRange, results []queue.OpResult) []queue.OpResult {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	results = slices.Clone(results)
	finder := rangeFinder{ranges}
	for i, result := range results {
		r := finder.find(result.Op)
		if result.Code != queue.NoQueue || r == nil || !r.mandatory {
			continue
		}
		if shared := r.shared; shared != nil {
			shared.possible--
			if shared.possible > 0 { // Another group may still have a queue for the publish.
				continue
			}
		}
		// The queue is not full, but this code makes the publish count as refused.
		results[i].Code = queue.Full
	}
	return results
}

// reportDuplicates queues the notices of Publisher.ReportDuplicates. It must precede complete. A publish to several groups
// gets its notice once the last of them has reported a duplicate.
func (f *inFlight) reportDuplicates(ranges []confirmRange, results []queue.OpResult) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	finder := rangeFinder{ranges}
	for i := range results {
		r := finder.find(results[i].Op)
		if !results[i].IsDuplicate() || r == nil || r.to.appendDuplicate == nil {
			continue
		}
		if shared := r.shared; shared != nil {
			shared.storing--
			if shared.storing > 0 {
				continue
			}
		}
		tag := r.first + uint64(results[i].Op-r.op)
		f.outbox.Put(func(dst []byte) []byte { return r.to.appendDuplicate(dst, tag) })
	}
}

// awaitCompleted waits until nothing is in flight, and the writer has taken all confirms. It returns false
// if the connection closes first.
func (f *inFlight) awaitCompleted() bool {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	for f.windows.Submissions.Count+f.windows.DeadLetters.Count > 0 || f.outbox.HasConfirms() {
		if f.outbox.MustNotWait() {
			return false
		}
		f.outbox.Wait()
	}
	return true
}

// awaitStored is like awaitCompleted, but also returns false if a submission has failed since the last call.
func (f *inFlight) awaitStored() bool {
	if !f.awaitCompleted() {
		return false
	}
	f.outbox.Lock()
	defer f.outbox.Unlock()
	failed := f.failed
	f.failed = false
	return !failed
}

// takeRefused reports whether a group has refused a publish without a confirm since the last call.
func (f *inFlight) takeRefused() bool {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	refused := f.refused
	f.refused = false
	return refused
}

// takeProvisional returns those of the buffers that had provisional submissions since the last call. The caller sends
// a barrier to each of their groups, whose commit proves that those submissions are stored: see submitter.awaitStored.
func (f *inFlight) takeProvisional(all map[entry.GroupID]*groupBuffer) (buffers []*groupBuffer) {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	for _, b := range all {
		if b.provisional {
			b.provisional = false
			buffers = append(buffers, b)
		}
	}
	return buffers
}
