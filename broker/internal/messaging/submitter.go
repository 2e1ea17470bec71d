package messaging

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/outbox"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/routing"
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// submitter hands a connection's publishes and settlements to their groups. It collects them in one groupBuffer for
// each group, until the next flush. The reader flushes before any wait that may be long. Otherwise the buffered
// publishes would get no confirms during that wait, and would hold up the relocation of their queues. The reader owns
// the submitter, unless a method says otherwise.
type submitter struct {
	service   *Service
	outbox    *output
	inFlight  *inFlight
	quorums   *quorumWatch
	counters  *counters
	cpu       *readerSlot
	tally     *tally
	verifier  *routing.Verifier // checks the routes of a submission before its answer
	consumers *consumerSet
	cancelled func(queue.ConsumerID, bool) // a group calls it when a consumer's queue is deleted

	// The map has a lock, because requests that run on their own goroutines (Channel.run) look up buffers too.
	buffers struct {
		sync.Mutex
		byID map[entry.GroupID]*groupBuffer
	}
	dirty     []*groupBuffer // the buffers that have ops to submit
	submitted uint64         // the number of the reader's latest submission
	freesKeys bool           // the dirty buffers settle messages of a queue that deduplicates
	promises  bool           // awaitStored is flushing, so no submission may linger or complete before its fsync
	// entered is closed when the latest submission with entrants is answered. It is nil before the first one.
	entered <-chan struct{}

	// adopted is a value of the counter Metadata.Relocations, which rises at each step of any relocation. The
	// connection has submitted all publishes that it routed while the counter was below this value.
	adopted    atomic.Uint64
	committing atomic.Int64 // the transactions that are being submitted
}

// buffer returns the buffer for a group, or nil if this broker can't reach the group. Safe from any goroutine.
func (s *submitter) buffer(id entry.GroupID) *groupBuffer {
	s.buffers.Lock()
	defer s.buffers.Unlock()
	if b := s.buffers.byID[id]; b != nil {
		return b
	}
	group := s.service.config.Group(id)
	if group == nil {
		return nil
	}
	b := &groupBuffer{submitter: s, id: id, group: group, window: outbox.GroupWindow{Shared: s.service.windows.Of(id)}}
	b.receiver.Deliver, b.receiver.Cancelled, b.receiver.Activated = s.consumers.deliver, s.cancelled, s.consumers.activated
	if s.buffers.byID == nil {
		s.buffers.byID = make(map[entry.GroupID]*groupBuffer)
	}
	s.buffers.byID[id] = b
	return b
}

// BufferFor implements routing.Submitter.
func (s *submitter) BufferFor(q *topology.Queue) (routing.Buffer, error) {
	b := s.buffer(q.Group)
	if b == nil {
		return nil, notHere(q)
	}
	return b, nil
}

// noteRedeclaration records that the client has redeclared a queue of a group. A client that does so before each
// publish sends its publishes one by one, so the next one may linger, and share a log entry with later ones
// (redeclare.go). The method does nothing if the connection has not used that group. Safe from any goroutine.
func (s *submitter) noteRedeclaration(id entry.GroupID) {
	s.buffers.Lock()
	defer s.buffers.Unlock()
	if b := s.buffers.byID[id]; b != nil {
		b.pace.note()
	}
}

// flushLater lists a buffer for the next flush. REQUIRES: the buffer is not listed yet.
func (s *submitter) flushLater(b *groupBuffer) { s.dirty = append(s.dirty, b) }

// flush submits the buffered ops to their groups. It waits while too much is in flight.
func (s *submitter) flush() {
	for _, b := range s.dirty {
		b.dirty = false
		b.flush()
	}
	clear(s.dirty)
	s.dirty = s.dirty[:0]
	s.freesKeys = false
}

// flushAndCount flushes, and adds the reader's tally to the shared counters.
func (s *submitter) flushAndCount() {
	s.flush()
	s.counters.count(s.tally)
}

// hurry must precede a wait for the submissions in flight, because acks may linger. Safe from any goroutine.
func (s *submitter) hurry() {
	s.buffers.Lock()
	var lingering []*groupBuffer
	for _, b := range s.buffers.byID {
		if b.lingering.Load() != nil {
			lingering = append(lingering, b)
		}
	}
	s.buffers.Unlock()
	slices.SortFunc(lingering, byGroup)
	for _, b := range lingering {
		b.hurry()
	}
}

// byGroup orders buffers, so that a simulation doesn't depend on the order of a map.
func byGroup(a, b *groupBuffer) int { return cmp.Compare(a.id, b.id) }

// hasWork reports whether flushAndCount has something to do.
func (s *submitter) hasWork() bool { return len(s.dirty) > 0 || !s.tally.isEmpty() }

// noteFreedKeys records that a buffered settlement frees a key of a queue that deduplicates.
func (s *submitter) noteFreedKeys() { s.freesKeys = true }

// flushFreedKeys must precede each publish. A client may ack a message, which frees its deduplication key, and then
// publish another message with that key. A buffer submits its publishes before its acks, so the queue would still have
// the key, and would drop the new message as a duplicate. Such acks are therefore submitted first.
func (s *submitter) flushFreedKeys() {
	if s.freesKeys {
		s.flush()
	}
}

// WaitFor flushes, and calls f, which blocks.
func (s *submitter) WaitFor(f func()) {
	s.flush()
	s.cpu.waitIdle(f)
}

// Await implements routing.Reader.
func (s *submitter) Await(w routing.Wait) { s.WaitFor(w.Run) }

// awaitConfirms flushes, and waits until all submissions have completed and the writer has taken their confirms. It
// returns false if the connection closes first.
func (s *submitter) awaitConfirms() (done bool) {
	s.flushAndCount()
	s.hurry()
	s.WaitFor(func() { done = s.inFlight.awaitCompleted() })
	return done
}

// awaitStored waits until all submissions so far are on the disks of a majority, and returns false if some may be
// lost. It serves answers that promise this, such as STOMP's receipt for DISCONNECT: see stored.go.
//
//  1. It flushes with "promises" set, so that the buffered ops neither linger nor complete before their fsync.
//  2. It waits until all submissions have completed. Some may be provisional: a failure could still undo them, because
//     they have completed before their fsync, or at an ack quorum below the majority.
//  3. It sends a barrier, which is an empty submission, to each group that had a provisional one, and waits again. A
//     log has no gaps, so the barrier's commit proves that the earlier submissions are stored too.
func (s *submitter) awaitStored() (all bool) {
	s.promises = true
	s.flushAndCount()
	s.promises = false
	if !s.awaitConfirms() {
		return false
	}
	for _, b := range s.takeProvisional() {
		barrier := gateway.Submission{Ops: raftgroup.TakeOps(), WantsConfirm: true}
		b.submitAsReader(&submission{Submission: barrier})
	}
	s.WaitFor(func() { all = s.inFlight.awaitStored() })
	return all
}

// takeProvisional returns the buffers that had provisional submissions since the last call, ordered by group.
func (s *submitter) takeProvisional() []*groupBuffer {
	s.buffers.Lock()
	defer s.buffers.Unlock()
	buffers := s.inFlight.takeProvisional(s.buffers.byID)
	slices.SortFunc(buffers, byGroup)
	return buffers
}

// The methods below keep a publish from reaching its queue's old group after a relocation has switched groups. The
// counter Metadata.Relocations rises at each step of any relocation. For example:
//
//  1. The counter is 4. The reader routes a publish to a queue, and buffers it for the queue's group.
//  2. A relocation holds the queue, and the counter becomes 5. The relocation waits until hasFlushed(5) is true for
//     each connection: see Service.AwaitFlushed.
//  3. At the reader's next publish, the router calls AdoptRelocations, which flushes and sets "adopted" to 5. If no
//     publish comes, the reader flushes and becomes idle, which serves as well.
//  4. A further publish to the queue waits in AwaitRelocation. It is routed again after each wait, until the
//     relocation has switched groups or given up.

// AdoptRelocations submits the publishes that were routed before the latest step of a relocation. It then wakes the
// relocations that wait for those publishes: see hasFlushed.
func (s *submitter) AdoptRelocations() {
	if count := s.service.metadata.Relocations(); count != s.adopted.Load() {
		s.flush()
		s.adopted.Store(count)
		s.cpu.flushed.Notify()
	}
}

// AwaitRelocation holds back a publish to a queue that is being relocated. It waits until
// Metadata.Relocations differs from the given value, for at most relocationRecheck. It returns
// false if the caller must stop waiting, because the connection closes.
func (s *submitter) AwaitRelocation(since uint64) bool {
	s.WaitFor(func() {
		stepped, closing := s.service.metadata.NextRelocation(), s.outbox.NextClosing()
		if s.service.metadata.Relocations() != since || s.outbox.IsClosing() {
			return
		}
		select {
		case <-stepped:
		case <-closing:
		case <-time.After(relocationRecheck):
		}
	})
	return s.service.metadata.Relocations() != since || !s.outbox.IsClosing()
}

// beginCommit makes relocations wait until endCommit. A transaction is submitted by a goroutine of its own, so an idle
// reader doesn't prove that the transaction's publishes have reached their groups.
func (s *submitter) beginCommit() { s.committing.Add(1) }

// endCommit undoes beginCommit. It is safe from any goroutine.
func (s *submitter) endCommit() {
	s.committing.Add(-1)
	s.cpu.flushed.Notify()
}

// hasFlushed reports whether the connection has submitted all publishes that it routed while Metadata.Relocations was
// below the given value. A relocation waits for that before the queue switches groups. An idle reader has no such
// publishes, because it flushes before it becomes idle. Safe from any goroutine.
func (s *submitter) hasFlushed(count uint64) bool {
	return (s.cpu.isIdle() || s.adopted.Load() >= count) && s.committing.Load() == 0
}

// notHere returns the error for a queue whose group this broker can't reach.
func notHere(q *topology.Queue) error {
	return amqp.InternalError("queue '%s' in vhost '%s': its group is not on this broker", q.Name, q.Vhost)
}
