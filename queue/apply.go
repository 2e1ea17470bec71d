package queue

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// Apply applies the committed entry with the given index and fills fx with its effects. An empty
// payload is an entry without ops. Indexes must ascend. The indexes that are skipped belong to
// entries that were not for the state machine (membership changes).
//
// An error wraps ErrMalformed and means that a leader proposed a malformed op. The ops before that
// op were applied, and the machine must not be used any more.
func (m *Machine) Apply(index uint64, payload []byte, fx *Effects) error {
	if index <= m.applied || index > maxIndex {
		panic(fmt.Sprintf("queue: entry %d applied after %d", index, m.applied))
	}
	fx.Reset()
	m.applied, m.current, m.needsTime, m.skew = index, 0, false, 0
	b := &m.batch
	if err := b.Open(payload); err != nil {
		return err
	}
	before := m.now
	m.now = max(m.now, b.Now)
	m.sweepStreams(before)
	m.sweepFormerProducers(before)
	m.producers.forgetIdle(m.now)
	for b.NextSubmission() {
		r := Result{Session: b.Session, Seq: b.Seq}
		first := len(fx.ops)
		if m.accept(b.Session, b.Seq) {
			for ordinal := 0; b.NextOp(&m.op); ordinal++ {
				if m.op.Kind == SettleIfStored && hasFailure(fx.ops[first:]) {
					m.refuse(ordinal, &m.op, Skipped, fx)
					continue
				}
				if err := m.applyOp(ordinal, &m.op, fx); err != nil {
					return err
				}
			}
		} else {
			r.Duplicate = true
			m.repeatResults(fx)
		}
		if len(fx.ops) > first {
			r.Ops = fx.ops[first:len(fx.ops):len(fx.ops)]
		}
		fx.Results = append(fx.Results, r)
	}
	if b.Err() != nil {
		return b.Err()
	}
	m.sealAll(fx)
	b.close()
	m.op = Op{} // The op points into the payload, and would keep a large payload in memory.
	if m.current > 0 {
		m.entries.put(index, m.current)
		m.references += uint64(m.current)
		m.noteTime()
	} else {
		fx.Released = append(fx.Released, index)
	}
	return nil
}

// accept reports whether a submission is new, and records its sequence number if so.
func (m *Machine) accept(id entry.SessionID, seq uint64) bool {
	if id == 0 {
		return true
	}
	s := m.sessions[id]
	if s == nil {
		m.sessions[id] = &session{seq: seq, seen: m.now}
		return true
	}
	if seq <= s.seq {
		return false
	}
	s.seq, s.seen = seq, m.now
	return true
}

func (m *Machine) applyOp(ordinal int, op *Op, fx *Effects) error {
	if op.Kind == Enqueue || op.Kind == EnqueueExpiring {
		if op.HasPriority && op.Priority != DefaultPriority {
			m.addQuorumLevels(op, fx)
		}
		m.enqueue(ordinal, op, fx)
		return nil
	}
	switch op.Kind {
	case AddRecipient:
		m.recipients[op.Session] = struct{}{}
		return nil
	case RemoveRecipient:
		delete(m.recipients, op.Session)
		return nil
	case MarkRedelivered:
		m.markRedelivered(op.Queue)
		return nil
	case Trim:
		m.trimAll(fx)
		return nil
	case WallClock:
		m.skew = op.skew
		return nil
	}
	q := m.find(op.Queue)
	switch op.Kind {
	case Create:
		return m.create(ordinal, q, op, fx)
	case Adopt:
		return m.adopt(ordinal, q, op, fx)
	case TakeOver:
		return m.takeOver(ordinal, q, op, fx)
	case InEpoch:
		m.checkEpoch(ordinal, op, fx)
		return nil
	case Append, StoreOffset, RestoreStream, ClaimProducer, AppendClaimed, BeginTurn, StoreInTurn, DeleteOffset, CutStream:
		m.applyToStream(ordinal, q, op, fx)
		return nil
	}
	if q == nil {
		switch op.Kind {
		case Delete, DeleteEmpty, DeleteOwn, Purge, EndDelays:
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: NoQueue})
		case Configure: // Malformed settings are an error even if the queue is gone.
			_, err := op.Settings()
			return err
		}
		return nil
	}
	return m.applyTo(q, ordinal, op, fx)
}

// applyTo applies an op to its queue, which exists.
func (m *Machine) applyTo(q *queueState, ordinal int, op *Op, fx *Effects) error {
	switch op.Kind {
	case SettleRelocated:
		q.countAsArrived(op.Ranges)
		m.settle(q, op.Ranges, fx)
	case SettleIfStored:
		fx.DependentAcks = append(fx.DependentAcks, Change{q.id, fx.keep(op.Ranges)})
		m.settle(q, op.Ranges, fx)
	case Settle:
		m.settle(q, op.Ranges, fx)
	case Requeue, Return:
		m.applyReturn(q, op, fx)
	case Delete, DeleteEmpty, DeleteOwn:
		m.delete(ordinal, q, op, fx)
	case Purge:
		m.purge(ordinal, q, op, fx)
	case Due:
		m.applyDue(q, op.Limit, fx)
	case EndDelays:
		m.endDelays(ordinal, q, op, fx)
	case Reserve:
		l := q.levelOf(uint64(op.UpTo))
		l.HighWater = max(l.HighWater, op.UpTo)
		m.touch(q, fx)
	case Drop:
		for _, r := range op.Ranges {
			q.drop(r)
		}
	case Annotate:
		m.annotate(q, op, fx)
	case Die:
		m.die(q, op)
	case Remember:
		m.applyRemember(q, op)
		m.touch(q, fx)
	case Sweep:
		m.keysOf(q).sweep(op.Limit, op.Lifetime, m.now)
		m.touch(q, fx)
	case Configure:
		return m.configure(q, op, fx)
	case NoteConsumer:
		q.noteConsumer(fx)
	case Depart, Arrived, Carried, DelayedArrived, Abandon, Seal, Unseal, Vacate:
		m.applyRelocationStep(q, op, fx)
	case ReportUnacked:
		q.unacked, q.capacity = q.unacked.plus(op.Messages, op.Bytes), op.Capacity
		fx.Unacked = append(fx.Unacked, UnackedChange{q.id, op.Messages, op.Bytes})
	}
	return nil
}

// settle removes messages for an op Settle, or for one of its variants.
func (m *Machine) settle(q *queueState, ranges []entry.Range, fx *Effects) {
	fx.forgetOwnDeadLetters()
	fx.Losses.settling(q, ranges)
	before, length := totals{uint64(q.messages.live), q.bodyBytes}, q.length()
	for _, r := range ranges {
		m.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	q.subtractUnacked(before.messages-uint64(q.messages.live), before.bytes-q.bodyBytes)
	fx.Settled = append(fx.Settled, Change{q.id, fx.keep(ranges)})
	fx.settledCounts = append(fx.settledCounts, length-q.length())
	m.touch(q, fx)
}

func (m *Machine) enqueue(ordinal int, op *Op, fx *Effects) {
	if op.Restored.present {
		m.enqueueRestored(ordinal, op, fx)
		return
	}
	if op.kept {
		m.enqueueKeptLetter(ordinal, op, fx)
		return
	}
	if op.Death.Sequence > 0 {
		m.enqueueDeadLetter(ordinal, op, fx)
		return
	}
	if op.Sequence > 0 && (!m.isNew(ordinal, op, fx) || m.tooOldForQueue(ordinal, op, fx)) {
		return
	}
	if m.refuseIfSealed(ordinal, op, fx) {
		return
	}
	before := m.puts
	// A producer may retry a refused publish that has a sequence number. To avoid duplicates from the
	// retry, such a publish is enqueued in all of its queues or in none.
	refused := op.Sequence > 0 && m.refuses(op)
	none, missing := refused, 0
	for i := range op.Queues() {
		q := m.find(op.QueueAt(i))
		switch {
		case q == nil:
			if missing++; missing == op.Queues() {
				fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: NoQueue})
			}
		case q.hasTracked(op) || m.hasPublish(q, op):
			fx.Duplicates++
			fx.Losses.turnedAway(m, q.id, op, figures.Duplicate)
		case q.deduplicates(op) && m.isDuplicate(q, op):
			fx.Deduplicated = append(fx.Deduplicated, q.id)
			fx.Losses.turnedAway(m, q.id, op, figures.Duplicate)
		case q.settings.Refuses() && q.full(m.enqueuedBodySize(op)):
			refused = true
			m.overflow(q, op, fx)
		case none:
		case op.Sequence > 0 && q.hadPublish(op):
			fx.Duplicates++
			fx.Losses.turnedAway(m, q.id, op, figures.Duplicate)
		default:
			m.track(q, op)
			m.put(q, op, 0, fx)
			if q.deduplicates(op) {
				m.rememberKeys(q, op, fx)
			}
		}
	}
	if refused {
		m.refuse(ordinal, op, Full, fx)
	} else if op.Sequence > 0 && m.puts > before {
		m.producers.remember(op, m.now)
	}
}

// put adds a message to a queue. A message that is already dropped ignores its delay.
func (m *Machine) put(q *queueState, op *Op, deliveries uint64, fx *Effects) {
	m.puts++
	if q.stream != nil {
		m.putInStream(q, op, fx)
		return
	}
	fx.Enqueued = true
	if op.Delay.For > 0 && deliveries != droppedCount {
		m.delay(q, op, deliveries, fx)
		fx.notePut(q.id, entry.MessageID(q.delayed.last), op)
		return
	}
	l := q.levelForOp(op)
	l.Last++
	m.putAt(q, uint64(l.Last), op, deliveries, fx)
	fx.notePut(q.id, l.Last, op)
}

// putAt adds a message to a queue under the given id.
func (m *Machine) putAt(q *queueState, id uint64, op *Op, deliveries uint64, fx *Effects) {
	q.putRecord(id, record{place: m.applied<<16 | deliveries, offset: op.Offset, size: op.Size})
	q.bytes += uint64(op.Size)
	m.current++
	m.touch(q, fx)
	if q.settings.LimitsBytes {
		m.addBodySize(q, id, m.enqueuedBodySize(op))
	}
	if q.settings.GroupHeader != "" {
		m.setOrderKey(q, id, m.enqueuedOrderKey(q, op))
	}
	if deliveries == droppedCount {
		q.dropped = true
		q.unacked = q.unacked.plus(1, int64(q.bodySizeOf(id)))
		fx.Overflowed = append(fx.Overflowed, OverflowedMessage{q.id, entry.MessageID(id)})
	} else if q.settings.Deduplication.whileQueued() {
		m.holdKey(q, id, op)
	}
	if q.settings.Expires || op.Kind == EnqueueExpiring {
		m.setExpiry(q, id, op, fx)
	}
	if op.Restored.present && op.Restored.retry != (RetryState{}) {
		m.restoreRetryState(q, id, op.Restored.retry, fx)
	}
}

// touch adds a queue to fx.Touched, once per entry.
func (m *Machine) touch(q *queueState, fx *Effects) {
	if q.touched != m.applied {
		q.touched = m.applied
		fx.Touched = append(fx.Touched, q.id)
	}
}

// markRedelivered sets the redelivered flag of all messages that may have been delivered so far. It
// covers one queue, or all queues if id is 0. It costs O(queues).
func (m *Machine) markRedelivered(id entry.QueueID) {
	for _, q := range m.queues {
		if id == 0 || q.id == id {
			q.eachLevel(func(l *Level, _ uint64) { l.RedeliverTo = max(l.RedeliverTo, min(l.HighWater, l.Last)) })
		}
	}
}

// remove removes messages first…last from a queue. Adjacent messages usually share an entry, so an
// entry's reference count is updated once for each run of messages from that entry.
func (m *Machine) remove(q *queueState, first, last uint64, fx *Effects) {
	var index uint64
	var run uint32
	q.messages.deleteRange(first, last, func(_ uint64, r record) {
		if r.index() != index {
			if run > 0 {
				m.release(index, run, fx)
			}
			index, run = r.index(), 0
		}
		run++
		q.bytes -= uint64(r.size)
		m.removedBytes += uint64(r.size)
	})
	if run > 0 {
		m.release(index, run, fx)
	}
	if q.expirations != nil && q.expirations.live > 0 {
		q.expirations.deleteRange(first, last, func(uint64, int64) {})
	}
	if q.deaths != nil {
		q.removeDeaths(first, last)
	}
	if q.delayed != nil {
		m.removeDelayed(q, first, last, fx)
	}
	if q.retries != nil {
		q.removeRetries(first, last, fx)
	}
	if q.annotations != nil {
		m.removeAnnotations(q, first, last)
	}
	if q.keys != nil {
		q.keys.release(first, last)
	}
	if q.orderKeys != nil {
		q.orderKeys.deleteRange(first, last, func(uint64, uint64) {})
	}
	q.removeBodySizes(first, last)
}

// countDelivery adds one to a message's delivery count. It keeps the count below the special value
// droppedCount.
func countDelivery(_ uint64, r *record) bool {
	if r.deliveries() < maxDeliveries-1 {
		r.place++
	}
	return true
}

func (m *Machine) create(ordinal int, q *queueState, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if q != nil {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Create, Code: Exists})
		return nil
	}
	m.newQueue(op.Queue, settings)
	fx.Created = append(fx.Created, op.Queue)
	return nil
}

func (m *Machine) purge(ordinal int, q *queueState, op *Op, fx *Effects) {
	before := q.length()
	except := fx.keep(op.Ranges)
	var purged []entry.Range
	eachGap(except, op.UpTo, func(r entry.Range) {
		fx.Losses.purging(q, r, Loss{})
		purged = append(purged, r)
	})
	m.cutMessages(q, purged)
	for _, r := range purged {
		m.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	fx.Purged = append(fx.Purged, Purged{q.id, op.UpTo, except})
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Purge, N: before - q.length()})
	fx.noteRemoved(q.id, figures.Purged, before-q.length())
	m.touch(q, fx)
}

// length returns the number of all messages of a queue, including the delayed ones.
func (q *queueState) length() uint64 {
	return uint64(q.messages.live) + q.delayedTotals().messages + q.retained()
}

func (m *Machine) delete(ordinal int, q *queueState, op *Op, fx *Effects) {
	if q.stream != nil {
		m.seal(q, fx) // The entry's earlier messages count too.
	}
	result := OpResult{Op: ordinal, Kind: op.Kind, N: q.length()}
	if (op.Kind == Delete && op.IfEmpty && result.N > 0) || (op.Kind == DeleteEmpty && q.hasOtherThan(op.Ranges)) ||
		(op.Kind == DeleteOwn && q.everEnqueued() > op.Number) {
		result.Code = NotEmpty
		fx.ops = append(fx.ops, result)
		return
	}
	fx.noteRemoved(q.id, figures.Purged, result.N)
	fx.Losses.purging(q, entry.Range{Last: math.MaxUint64}, Loss{WithQueue: true})
	m.removeQueue(q, fx)
	fx.ops = append(fx.ops, result)
}

// removeQueue removes a queue with its messages.
func (m *Machine) removeQueue(q *queueState, fx *Effects) {
	m.cutMessages(q, []entry.Range{{Last: math.MaxUint64}})
	m.remove(q, 0, math.MaxUint64, fx)
	q.messages.clear()
	q.expirations, q.bodySizes = nil, nil
	m.countStreams(q, -1)
	delete(m.queues, q.id)
	m.lastUsed = nil
	fx.Deleted = append(fx.Deleted, q.id)
	if q.stream != nil {
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id})
	}
}

// hasOtherThan reports whether the queue has a message outside the given ranges. It sorts the ranges
// in place.
func (q *queueState) hasOtherThan(ranges []entry.Range) (has bool) {
	eachGap(ranges, math.MaxUint64, func(r entry.Range) {
		id, _, ok := q.messages.next(uint64(r.First))
		has = has || (ok && id <= uint64(r.Last))
	})
	return has || q.delayedTotals().messages+q.retained() > 0
}

// eachGap calls fn for each range of ids in 0…upto that the given ranges do not cover. It sorts the
// given ranges in place.
func eachGap(ranges []entry.Range, upto entry.MessageID, fn func(entry.Range)) {
	byFirst := func(a, b entry.Range) int { return cmp.Compare(a.First, b.First) }
	if !slices.IsSortedFunc(ranges, byFirst) {
		slices.SortFunc(ranges, byFirst)
	}
	var next entry.MessageID
	for _, r := range ranges {
		if r.First > upto {
			break
		}
		if r.First > next {
			fn(entry.Range{First: next, Last: r.First - 1})
		}
		if r.Last >= upto {
			return
		}
		next = max(next, r.Last+1)
	}
	fn(entry.Range{First: next, Last: upto})
}
