package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// submission is a gateway.Submission in flight, with the publishes that it confirms.
type submission struct {
	gateway.Submission
	buffer   *groupBuffer
	size     int    // the bytes that it reserves in the flow-control windows
	number   uint64 // counts the reader's submissions from 1, so that a goroutine can wait for the first n (mark.go)
	confirms []confirmRange
	unproved routing.UnprovedRoutes // the routes that must be checked before the answer
	entrants entrants               // the publishes to a history
	answered chan struct{}          // closed after the answer; nil without entrants
	ackers   []*Channel             // the channels whose close waits for these acks: see unstoredAcks
	result   func(txResult)         // receives a transaction's result, on the group's goroutine
	// needsQueue makes the submission fail if a publish finds all its queues deleted. Only transactions set it: see
	// txPart.needsQueue.
	needsQueue bool
	// followsRedeclare is set if the client redeclared a queue just before these publishes, and the buffer's
	// redeclarePace therefore counts the submission as in flight.
	followsRedeclare bool
}

// submit waits until the flow-control windows have room for a submission, and then hands the
// submission to the group. The slot and the tally must belong to the calling goroutine.
func (b *groupBuffer) submit(s *submission, slot *slots.Slot, counted *tally) {
	s.buffer, s.size, s.Done = b, len(s.Ops)+s.unproved.Size()+s.entrants.size(), s.complete
	// Until its answer, a huge submission counts toward the memory of incoming messages. addHuge ignores other sizes.
	b.submitter.service.held.addHuge(s.size)
	// A connection that is closing or dead must still submit the acks and publishes that it has read. For such a
	// connection, both calls below reserve the bytes at once, even if the windows are full.
	flight := b.submitter.inFlight
	if !flight.tryReserve(&b.window, s.size, counted) {
		b.submitter.hurry() // The window may be full of acks.
		b.submitter.cpu.stalls.wait(slot, func() { flight.windows.ReserveFor(&b.window, s.size) })
	}
	if s.MayLinger {
		b.lingering.Store(s)
	} else {
		b.lingering.Store(nil)
	}
	b.submitter.quorums.begin(s)
	b.group.Submit(&s.Submission)
}

// submitAsReader is submit on the reader's goroutine.
func (b *groupBuffer) submitAsReader(s *submission) {
	b.submitter.submitted++
	s.number = b.submitter.submitted
	b.submit(s, &b.submitter.cpu.slot, b.submitter.tally)
}

// verdict is what the outcome of a submission means for its connection.
type verdict struct {
	nacksAll    bool // the submission as a whole has an error
	failed      bool // a publish is not stored, and no queue's limit is the reason: see Channel.HasFailedPublish
	untold      bool // a queue has refused a publish that was sent without confirms, so no nack reports it
	provisional bool // the submission has succeeded before the disks of a majority have it
}

// foundSealed reports whether a publish was refused because its queue is changing its group.
func foundSealed(r queue.OpResult) bool { return r.Code == queue.Relocating }

func foundNoQueue(r queue.OpResult) bool { return r.Code == queue.NoQueue }

// lacksQueue reports whether an op has found its queues deleted, or the group was lost with all its queues.
func lacksQueue(o *raftgroup.Outcome) bool { return o.Gone || slices.ContainsFunc(o.Ops, foundNoQueue) }

// withoutQueues returns the results that the publishes would get if their queues were deleted.
func withoutQueues(ranges []confirmRange) (results []queue.OpResult) {
	for _, r := range ranges {
		for i := range int(r.last-r.first) + 1 {
			results = append(results, queue.OpResult{Op: r.op + i, Kind: queue.Enqueue, Code: queue.NoQueue})
		}
	}
	return results
}

// complete takes a submission's outcome, on the group's goroutine. Usually it can answer at once.
func (s *submission) complete(o raftgroup.Outcome) {
	s.buffer.pace.end(s, o.Early)
	s.buffer.lingering.CompareAndSwap(s, nil)
	if o.Err != nil || !s.needsOtherBrokers(&o) {
		s.answer(o)
		return
	}
	go func(o raftgroup.Outcome) { // The group's goroutine must not wait.
		o.Err = s.awaitOtherBrokers(&o)
		if o.Err == nil {
			o.Err = s.copyToMissed()
		}
		s.answer(o)
	}(o.Clone()) // The outcome's slices are valid only until complete returns.
}

// needsOtherBrokers reports whether awaitOtherBrokers or copyToMissed has anything to do.
func (s *submission) needsOtherBrokers(o *raftgroup.Outcome) bool {
	return s.mayHaveMissedNewQueue(o) || !s.unproved.IsProved() || len(s.entrants) > 0
}

// mayHaveMissedNewQueue reports whether a publish has named its queue (through the default exchange), and a queue has
// turned out to be gone. A new queue may have that name by now, and the message would be meant for that queue.
func (s *submission) mayHaveMissedNewQueue(o *raftgroup.Outcome) bool {
	return s.unproved.HasNames() && lacksQueue(o)
}

// awaitOtherBrokers takes the steps between the group's success and the answer. An error fails the whole submission.
func (s *submission) awaitOtherBrokers(o *raftgroup.Outcome) error {
	from := s.buffer.submitter
	if s.mayHaveMissedNewQueue(o) {
		if err := s.unproved.CheckNames(from.verifier); err != nil {
			return err
		}
	}
	if s.unproved.IsProved() {
		return nil
	}
	// Some publishes were routed before this broker had the proof that its topology is current, so they may have missed
	// a queue. A network partition shortens the wait for that proof only for a group in memory. A group on disk needs a
	// majority anyway, so giving up early would gain nothing.
	isOnDisk := s.buffer.id < entry.Volatile
	return s.unproved.CheckAhead(from.verifier, isOnDisk)
}

// answer turns the outcome into confirms and nacks, and into a transaction's result. o.Err concerns the whole
// submission. o.Ops lists only the ops that have something to report. A publish gets this answer:
//
//	outcome                                            answer
//	o.Err is set                                       nack, like all publishes of the submission
//	a queue has refused it (see isRefusal)             nack
//	all its queues are deleted, and it is mandatory    nack, because it is too late to return the message
//	all its queues are deleted, and it is not          confirm, like any message without a route
//	it is stored                                       confirm
//
// A publish to several groups is answered after its last group, and is nacked if any group's outcome demands it.
//
// For example, s.confirms holds the range of tags 1-5, and a full queue refuses tag 3. splitRefused then makes the
// ranges 1-2, 3 and 4-5, and marks the second as refused.
func (s *submission) answer(o raftgroup.Outcome) {
	from := s.buffer.submitter
	from.quorums.end(s, &o)
	if o.Gone {
		o.Ops = withoutQueues(s.confirms)
	}
	if len(o.Ops) > 0 {
		s.tellOfFullQueues(o.Ops)
		o.Ops = from.inFlight.refuseOrphans(s.confirms, o.Ops)
	}
	if len(o.Ops) > 0 && o.Err == nil {
		from.inFlight.reportDuplicates(s.confirms, o.Ops)
	}
	isRefused := o.Err == nil && refusals(o.Ops)
	if isRefused {
		s.confirms = splitRefused(s.confirms, o.Ops)
	}
	isTransaction := s.result != nil // Its result reports each refusal.
	from.inFlight.complete(s, verdict{
		nacksAll:    o.Err != nil,
		failed:      o.Err != nil || slices.ContainsFunc(o.Ops, foundSealed),
		untold:      isRefused && !isTransaction && refusesUnconfirmed(s.confirms, o.Ops),
		provisional: isProvisional(&o),
	})
	s.buffer.window.Shared.WakeNext() // inFlight.complete has freed room, for which another connection may wait.
	from.service.held.removeHuge(s.size)
	if s.answered != nil {
		close(s.answered)
	}
	if isTransaction {
		s.result(s.resultOf(&o))
	}
}

// tellOfFullQueues calls FullWatcher.WatchFull for the publishes that full queues have refused.
func (s *submission) tellOfFullQueues(results []queue.OpResult) {
	finder := rangeFinder{s.confirms}
	for _, result := range results {
		r := finder.find(result.Op)
		if r == nil || result.Code != queue.Full {
			continue
		}
		watcher, watches := r.to.unsent.Encoder.(FullWatcher)
		if !watches {
			continue
		}
		var name string
		s.buffer.submitter.service.metadata.View(func(state *topology.State) {
			if q := state.QueueByID(result.Queue); q != nil {
				name = q.Name
			}
		})
		watcher.WatchFull(r.first+uint64(result.Op-r.op), name)
	}
}

// resultOf returns what an outcome means for the submission's transaction.
func (s *submission) resultOf(o *raftgroup.Outcome) txResult {
	result := txResult{skippedAcks: queue.HasSkippedAcks(o.Ops)}
	if lacksQueue(o) {
		result.withoutQueue = 1
	}
	switch {
	case o.Err != nil:
		result.err = o.Err
	case refusals(o.Ops), s.needsQueue && lacksQueue(o):
		result.err = errRefused
	}
	return result
}

// deadLetterBytes is the size that is assumed for every rejected message, whatever its real size.
// It counts against the connection's limit on pending dead letters.
const deadLetterBytes = 1 << 10

// deadLetter hands rejected messages to the group's dead-letter worker. It blocks while too many of
// the connection's messages wait to be dead-lettered. This throttles a client that rejects faster
// than the worker publishes.
func (b *groupBuffer) deadLetter(ch *Channel, q *topology.Queue, messages []entry.Range, slot *slots.Slot) {
	size := 0
	for _, r := range messages {
		size += int(r.Len()) * deadLetterBytes
	}
	flight := b.submitter.inFlight
	b.submitter.cpu.stalls.wait(slot, func() { flight.beginDeadLetters(ch, size) })
	b.group.DeadLetter(ch.id, q, messages, func() { flight.endDeadLetters(ch, size) })
}
