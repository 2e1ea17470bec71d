package queue

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Tail applies the end of a group's log without its removals. A promoted standby uses it for the entries after its
// cut: an ack there may depend on a publish to another group, which the standby lacks.
//
// A Tail never stores less than the former leader has stored. It may store more, because it ignores length limits and
// forgets deduplication keys. The result differs from the state of every other replica, so only a group's last
// replica may use a Tail.
type Tail struct {
	machine *Machine
	cut     cutState
	// grown lists the queues that were offered a message after the cut.
	grown map[entry.QueueID]bool
	// returned lists the queues that have come back to this group while it still had their earlier messages.
	returned map[entry.QueueID]bool
	// setAside maps the ids that setAsideEarlier has made up to the ids of their queues.
	setAside map[entry.QueueID]entry.QueueID
	// appliesAcks is set by NewTailAfterLoss.
	appliesAcks bool
}

// cutState describes the machine before the first entry of its tail.
type cutState struct {
	index    uint64
	now      int64
	enqueued map[entry.QueueID]uint64 // each queue's everEnqueued
}

// NewTail returns a Tail that continues from the machine's present state. O(queues).
func NewTail(m *Machine) *Tail {
	t := &Tail{
		machine: m, cut: cutState{m.current.index, m.current.now, map[entry.QueueID]uint64{}},
		grown: map[entry.QueueID]bool{}, returned: map[entry.QueueID]bool{}, setAside: map[entry.QueueID]entry.QueueID{},
	}
	for id, q := range m.queues.byID {
		t.cut.enqueued[id] = q.everEnqueued()
		skipLostIDs(q)
	}
	return t
}

// skipLostIDs makes new messages avoid the ids that the former leader may have given out. Another group may remember
// those ids, as the target of a move does, and would drop a different message with the same id as a duplicate.
func skipLostIDs(q *queueState) {
	// Info.Published ignores whole generations. The short step serves a queue that has too few of them left.
	const longStep, shortStep, limit = 32 << generationShift, 1 << 32, generations << generationShift
	q.eachLevel(func(l *Level, base uint64) {
		if uint64(l.Last)-base+longStep < limit {
			l.Last += longStep
		} else {
			l.Last += shortStep
		}
	})
}

// Apply is like Machine.Apply, but no message and no queue leaves. Only a stream's retention still removes segments.
func (t *Tail) Apply(index uint64, payload []byte, fx *Effects) error {
	m := t.machine
	fx.Reset()
	if err := m.beginEntry(index, payload); err != nil {
		return err
	}
	b := &m.current.batch
	for b.NextSubmission() {
		if !m.sessions.accept(b.Session, b.Seq) {
			continue
		}
		for ordinal := 0; b.NextOp(&m.op); ordinal++ {
			if err := t.applyOp(ordinal, &m.op, fx); err != nil {
				return err
			}
		}
	}
	if b.Err() != nil {
		return b.Err()
	}
	t.endEntry(fx)
	return nil
}

func (t *Tail) endEntry(fx *Effects) {
	m := t.machine
	m.streams.sealAll(fx)
	m.current.batch.close()
	m.op = Op{}
	m.entries.endEntry(fx)
}

// tailRule says what a Tail does with a kind of op.
type tailRule uint8

const (
	noRule      tailRule = iota
	tailStores           // The op stores messages.
	tailCreates          // The op creates a queue.
	tailApplies          // The op neither stores nor removes, but later ops may depend on it.
	tailKeeps            // The op removes messages of a queue. It is skipped.
	tailIgnores          // The op records a consumer's progress, or is repeated by the next leader. It is skipped.
)

// tailRuleOf has no default, because a wrong guess about a new kind of op would lose messages.
func tailRuleOf(kind Kind) tailRule {
	switch kind {
	case Enqueue, EnqueueExpiring, Append, AppendClaimed, RestoreStream:
		return tailStores
	case Create, Adopt, TakeOver, HandOver:
		return tailCreates
	case Configure, Due, Discard, Remember, Sweep, NoteConsumer, WallClock, ClaimProducer, BeginTurn,
		Seal, Unseal, InEpoch, Depart, Arrived, DelayedArrived, Copy, Freeze:
		return tailApplies
	case Settle, SettleIfStored, SettleRelocated, Drop, Die, Purge, EndDelays, Delete, DeleteEmpty, DeleteOwn,
		Carried, Abandon, Vacate:
		return tailKeeps
	case Requeue, Return, Annotate, Reserve, AddRecipient, RemoveRecipient, MarkRedelivered, ReportUnacked,
		StoreOffset, StoreInTurn, DeleteOffset, CutStream, Trim, BodySizes, Keep:
		return tailIgnores
	}
	return noRule
}

func (t *Tail) applyOp(ordinal int, op *Op, fx *Effects) error {
	switch tailRuleOf(op.Kind) {
	case tailStores:
		return t.store(ordinal, op, fx)
	case tailCreates:
		return t.create(ordinal, op, fx)
	case tailApplies:
		return t.machine.applyOp(ordinal, op, fx)
	case tailKeeps:
		// The removal has freed deduplication keys for later publishes. Its ids may name other messages here, so all
		// keys must go.
		if q := t.machine.queues.find(op.Queue); q != nil {
			q.freeKeys(entry.Range{Last: math.MaxUint64})
		}
		if t.appliesAcks && op.Kind == Settle {
			return t.machine.applyOp(ordinal, op, fx)
		}
	case tailIgnores:
	case noRule:
		return fmt.Errorf("%w: a tail has no rule for the op %v", ErrMalformed, op.Kind)
	}
	return nil
}

// store applies an op that brings messages. No queue counts as full, because the skipped removals have made room.
func (t *Tail) store(ordinal int, op *Op, fx *Effects) error {
	if !op.enqueues() {
		t.grown[op.Queue] = true
		return t.machine.applyOp(ordinal, op, fx)
	}
	if op.limitRule == RefuseIfFull {
		op.limitRule = ExceedIfFull
	}
	for i := range op.Queues() {
		id := op.QueueAt(i)
		t.grown[id] = true
		if t.returned[id] {
			op.Former = 0 // The queue may still have a message with that id.
		}
		if q := t.machine.queues.find(id); q != nil && q.settings.Refuses() {
			overflow := q.settings.Overflow
			q.settings.Overflow = DropHead
			defer func() { q.settings.Overflow = overflow }()
		}
	}
	return t.machine.applyOp(ordinal, op, fx)
}

// create applies an op that creates a queue. If the queue is still there because its removal was skipped, it must take
// the messages of the new one.
func (t *Tail) create(ordinal int, op *Op, fx *Effects) error {
	old := t.machine.queues.find(op.Queue)
	if op.Kind == TakeOver && old != nil && old.length() > 0 && old.fence.epoch < op.Number {
		old.fence, old.departed = fence{epoch: op.Number}, false
		t.returned[op.Queue] = true
		return nil
	}
	if op.Kind == HandOver {
		t.grown[op.Queue] = true
		t.setAsideEarlier(old, op.Number)
	}
	if err := t.machine.applyOp(ordinal, op, fx); err != nil {
		return err
	}
	if q := t.machine.queues.find(op.Queue); q != nil && q != old {
		skipLostIDs(q)
	}
	return nil
}

// setAsideEarlier gives another id to a queue that a move with the given epoch is about to replace. The queue that comes
// back lacks the messages that were acked in its other group, and those acks must not count. q may be nil.
func (t *Tail) setAsideEarlier(q *queueState, epoch uint64) {
	if q == nil || q.length() == 0 || q.fence.epoch >= epoch {
		return
	}
	queues, id := &t.machine.queues, ^q.id
	for queues.find(id) != nil {
		id--
	}
	queues.remove(q.id)
	t.setAside[id] = q.id
	q.id, queues.byID[id] = id, q
}

// QueueOf returns the queue to which the messages under an id belong. That is the id itself, unless the queue has left
// the group and has come back. Its earlier messages are then kept under a made-up id.
func (t *Tail) QueueOf(id entry.QueueID) entry.QueueID { return cmp.Or(t.setAside[id], id) }

// HasGrown reports whether a queue may have got a message after the cut.
func (t *Tail) HasGrown(id entry.QueueID) bool { return t.grown[id] }

// EndRelocation makes a queue serve its clients in this group, whichever step its relocation has reached. The caller
// must bring the messages that other groups have. REQUIRES: the queue exists.
func (t *Tail) EndRelocation(id entry.QueueID) {
	q := t.machine.queues.find(id)
	q.fence.sealed, q.fence.frozen, q.departed = false, false, false
	if q.arrival != nil {
		q.arrival.complete, q.arrival.awaitsDelayed = true, false
	}
}

// Remove removes a queue whose messages the caller has copied to another one. REQUIRES: the queue exists and is no
// stream, and the last applied entry is empty.
func (t *Tail) Remove(id entry.QueueID) {
	t.machine.deleter.removeQueue(t.machine.queues.find(id), new(Effects))
}

// Finish marks all messages as redelivered, and makes the machine safe beside groups whose logs end earlier or later.
// The prefix selects the producers that take their numbers from the topology. Those may use a number again, so the
// machine forgets the ones that have published after the cut. Finish also drops the contents of unfinished moves.
//
// REQUIRES: the last applied entry is empty.
func (t *Tail) Finish(prefix string) {
	m := t.machine
	for id, epoch := range m.Copies() {
		m.copies.drop(id, epoch, new(Effects))
	}
	isForgotten := func(key string, seen int64) bool {
		_, name, _ := splitProducer([]byte(key))
		return t.isAfterCut(seen) && bytes.HasPrefix(name, []byte(prefix))
	}
	for key, p := range m.producers.byKey {
		if isForgotten(key, p.seen) {
			m.producers.forget(p)
		}
	}
	for _, q := range m.queues.byID {
		q.eachLevel(func(l *Level, _ uint64) { l.RedeliverTo = l.Last })
		renameDeaths(q)
		m.receipts.count(q, -1)
		maps.DeleteFunc(q.received[publishers].streams, func(_ uint64, s receivedStream) bool { return t.isAfterCut(s.latest) })
		m.receipts.count(q, 1)
		if a := q.arrival; a != nil {
			a.producers = slices.DeleteFunc(a.producers, func(p formerProducer) bool { return isForgotten(p.key, a.since) })
		}
	}
}

// isAfterCut reports whether a time on the group's clock may belong to an entry after the cut.
func (t *Tail) isAfterCut(at int64) bool {
	return t.machine.current.index > t.cut.index && at >= t.cut.now
}

// renameDeaths makes the targets take the queue's pending dead letters as new ones. A target may remember a letter
// that it has received in another group, whose log ends earlier.
func renameDeaths(q *queueState) {
	if q.deaths == nil {
		return
	}
	q.deaths.update(0, math.MaxUint64, func(_ uint64, d *loggedDeath) bool {
		d.Stream++
		return true
	})
}
