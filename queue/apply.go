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

// Apply applies the committed entry with the given index and fills fx with its effects. An empty payload is an
// entry without ops. Indexes must ascend. Any indexes that are skipped belong to entries that were not for the
// state machine (membership changes).
//
// An error wraps ErrMalformed and means that a leader proposed a malformed op. The ops before that
// op were applied, and the machine must not be used any more.
func (m *Machine) Apply(index uint64, payload []byte, fx *Effects) error {
	if index <= m.current.index || index > maxIndex {
		panic(fmt.Sprintf("queue: entry %d applied after %d", index, m.current.index))
	}
	fx.Reset()
	if err := m.beginEntry(index, payload); err != nil {
		return err
	}
	b := &m.current.batch
	for b.NextSubmission() {
		if err := m.applySubmission(fx); err != nil {
			return err
		}
	}
	if b.Err() != nil {
		return b.Err()
	}
	// Finish the chunks in which streams have collected this entry's messages.
	m.streams.sealAll(fx)
	b.close()
	m.op = Op{} // The op points into the payload, and would keep a large payload in memory.
	m.entries.endEntry(fx)
	return nil
}

// beginEntry opens an entry's batch, and advances the group's clock. It then forgets the expired records of dead
// letters and publishes.
func (m *Machine) beginEntry(index uint64, payload []byte) error {
	m.current.index = index
	m.entries.beginEntry()
	m.streams.skew = 0 // An op WallClock holds only for its own entry.
	if err := m.current.batch.Open(payload); err != nil {
		return err
	}
	previousTime := m.current.now
	m.current.now = max(previousTime, m.current.batch.Now)
	m.receipts.sweep(previousTime)
	m.producers.sweepFormer(previousTime)
	m.producers.forgetIdle(m.current.now)
	return nil
}

// applySubmission applies the batch's current submission, unless it is a repeat, and adds its Result to fx.
func (m *Machine) applySubmission(fx *Effects) error {
	b, op := &m.current.batch, &m.op
	first := len(fx.ops) // The results before this position belong to earlier submissions.
	if !m.sessions.accept(b.Session, b.Seq) {
		m.repeatResults(fx)
		fx.Results = append(fx.Results, Result{Session: b.Session, Seq: b.Seq, Duplicate: true, Ops: fx.opsFrom(first)})
		return nil
	}
	m.current.refusing = m.current.refusing[:0]
	for ordinal := 0; b.NextOp(op); ordinal++ {
		if op.Kind == SettleIfStored && hasFailure(fx.opsFrom(first)) {
			m.sessions.refuse(ordinal, op, Skipped, fx)
			continue
		}
		if err := m.applyOp(ordinal, op, fx); err != nil {
			return err
		}
	}
	fx.Results = append(fx.Results, Result{Session: b.Session, Seq: b.Seq, Ops: fx.opsFrom(first)})
	return nil
}

// applyOp applies one op. Its own cases are the ops that don't name one queue, or that handle a missing queue
// themselves.
func (m *Machine) applyOp(ordinal int, op *Op, fx *Effects) error {
	switch op.Kind {
	case Enqueue, EnqueueExpiring:
		// A quorum queue gets its other priority levels only when a message first needs one.
		if op.HasPriority && op.Priority != DefaultPriority {
			m.queues.addQuorumLevels(op, fx)
		}
		m.enqueue(ordinal, op, fx)
	case AddRecipient:
		m.sessions.recipients[op.Session] = struct{}{}
	case RemoveRecipient:
		delete(m.sessions.recipients, op.Session)
	case MarkRedelivered:
		m.queues.markRedelivered(op.Queue)
	case Trim:
		m.streams.trimAll(fx)
	case Discard:
		applyDiscard(m, op.Number, fx)
	case WallClock:
		m.streams.skew = op.skew
	case Create:
		return m.queues.create(ordinal, op, fx)
	case Adopt:
		return m.adopt(ordinal, op, fx)
	case TakeOver:
		return m.takeOver(ordinal, op, fx)
	case Copy:
		m.copies.store(op, fx)
	case HandOver:
		return applyHandOver(m, ordinal, op, fx)
	case Vacate:
		m.applyVacate(op, fx)
	case InEpoch:
		m.checkEpoch(ordinal, op, fx)
	case Append, StoreOffset, RestoreStream, ClaimProducer, AppendClaimed, BeginTurn, StoreInTurn, DeleteOffset, CutStream:
		m.streams.apply(ordinal, m.queues.find(op.Queue), op, fx)
	default:
		q := m.queues.find(op.Queue)
		if q == nil {
			return applyToMissing(ordinal, op, fx)
		}
		return m.applyTo(q, ordinal, op, fx)
	}
	return nil
}

// applyToMissing handles an op whose queue doesn't exist. Most such ops are ignored.
func applyToMissing(ordinal int, op *Op, fx *Effects) error {
	switch op.Kind {
	case Delete, DeleteEmpty, DeleteOwn, Purge, EndDelays:
		fx.report(ordinal, op, NoQueue)
	case Configure: // Malformed settings are an error even if the queue is gone.
		_, err := op.Settings()
		return err
	}
	return nil
}

// applyTo applies an op to its queue, which exists.
func (m *Machine) applyTo(q *queueState, ordinal int, op *Op, fx *Effects) error {
	switch op.Kind {
	case SettleIfStored:
		fx.DependentAcks = append(fx.DependentAcks, Change{q.id, fx.keep(op.Ranges)})
		m.settle(q, op.Ranges, fx)
	case Settle:
		m.settle(q, op.Ranges, fx)
	case Requeue, Return:
		m.retrier.applyReturn(q, op, fx)
	case Delete, DeleteEmpty, DeleteOwn:
		m.delete(ordinal, q, op, fx)
	case Purge:
		m.purge(ordinal, q, op, fx)
	case Due:
		m.delays.applyDue(q, op.Limit, fx)
	case EndDelays:
		m.endDelays(ordinal, q, op, fx)
	case Reserve:
		l := q.levelOf(uint64(op.UpTo))
		l.HighWater = max(l.HighWater, op.UpTo)
		m.current.touch(q, fx)
	case Drop:
		for _, r := range op.Ranges {
			q.drop(r)
		}
	case Annotate:
		m.annotator.annotate(q, op, fx)
	case Die:
		q.die(op, m.current.now)
	case Keep:
		keep(q, op.Ranges)
	case Remember:
		m.keys.applyRemember(q, op)
		m.current.touch(q, fx)
	case Sweep:
		m.keys.keysOf(q).sweep(op.Limit, op.Lifetime, m.current.now)
		m.current.touch(q, fx)
	case Configure:
		return m.applyConfigure(q, op, fx)
	case BodySizes:
		applyBodySizes(q, op.sizes)
		fx.measured = append(fx.measured, q.id)
		m.current.touch(q, fx)
	case NoteConsumer:
		q.noteConsumer(fx)
	case Freeze:
		raiseFence(&m.current, q, fence{epoch: op.Number, sealed: true, frozen: true}, fx)
	case Unseal:
		raiseFence(&m.current, q, fence{epoch: op.Number}, fx)
	case Arrived:
		applyArrived(&m.current, q, fx)
	case Seal, Depart, Carried, DelayedArrived, Abandon, SettleRelocated:
		applyOldStep(m, q, op, fx)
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
	lengthBefore := q.length()
	messagesBefore, bytesBefore := q.messages.live, q.bodyBytes // These omit delayed messages, which are never unacked.
	for _, r := range ranges {
		m.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	// A message is unacked until its Settle op is applied, so the removed messages leave the unacked totals.
	q.subtractUnacked(uint64(messagesBefore-q.messages.live), bytesBefore-q.bodyBytes)
	fx.Settled = append(fx.Settled, Change{q.id, fx.keep(ranges)})
	fx.settledCounts = append(fx.settledCounts, lengthBefore-q.length())
	m.current.touch(q, fx)
}

// remove removes the messages first…last from a queue, with the state that each feature keeps for them.
func (m *Machine) remove(q *queueState, first, last uint64, fx *Effects) {
	m.entries.removeMessages(q, first, last, fx)
	if q.expirations != nil && q.expirations.live > 0 {
		q.expirations.deleteRange(first, last, func(uint64, int64) {})
	}
	if q.deaths != nil {
		q.removeDeaths(first, last)
	}
	if q.delayed != nil {
		m.delays.remove(q, first, last, fx)
	}
	if q.retries != nil {
		q.removeRetries(first, last, fx)
	}
	if q.annotations != nil {
		m.annotator.remove(q, first, last)
	}
	if q.keys != nil {
		q.keys.release(first, last)
	}
	if q.orderKeys != nil {
		q.orderKeys.deleteRange(first, last, func(uint64, uint64) {})
	}
	if q.ages != nil && q.messages.live == 0 {
		q.ages = nil
	}
	q.removeBodySizes(first, last)
	if q.raised != (raisedLimits{}) {
		q.raised.lower(q)
	}
}

// countDelivery adds one to a message's delivery count. It never raises the count to droppedCount, the special
// value that marks a message as dropped. It always returns true, so that table.update goes on to the next message.
func countDelivery(_ uint64, r *record) bool {
	if r.deliveries() < maxDeliveries-1 {
		// The delivery count is in the low bits of this field.
		r.place++
	}
	return true
}

// create applies the op Create.
func (qs *queueSet) create(ordinal int, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if qs.find(op.Queue) != nil {
		fx.report(ordinal, op, Exists)
		return nil
	}
	qs.add(op.Queue, settings)
	fx.Created = append(fx.Created, op.Queue)
	return nil
}

// purge applies a Purge: it removes the messages up to op.UpTo, except those in op.Ranges.
func (m *Machine) purge(ordinal int, q *queueState, op *Op, fx *Effects) {
	before := q.length()
	except := fx.keep(op.Ranges)
	var purged []entry.Range
	eachGap(except, op.UpTo, func(r entry.Range) {
		fx.Losses.purging(q, r, Loss{})
		purged = append(purged, r)
	})
	// A long queue loses most of the messages in bulk, and the loop removes the rest: see bulk_removal.go.
	m.entries.removeInBulk(q, purged)
	for _, r := range purged {
		m.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	fx.Purged = append(fx.Purged, Purged{q.id, op.UpTo, except})
	fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Purge, N: before - q.length()})
	fx.noteRemoved(q.id, figures.Purged, before-q.length())
	m.current.touch(q, fx)
}

// length returns the number of all messages of a queue, including the delayed ones and those that a stream retains.
func (q *queueState) length() uint64 {
	return uint64(q.messages.live) + q.delayedTotals().messages + q.retained()
}

// delete removes a queue, unless the op's condition fails.
func (m *Machine) delete(ordinal int, q *queueState, op *Op, fx *Effects) {
	if q.stream != nil {
		m.streams.seal(q, fx) // Finish the open chunk, so that q.length includes this entry's earlier messages.
	}
	result := OpResult{Op: ordinal, Kind: op.Kind, N: q.length()}
	if deletionFails(q, op) {
		result.Code = NotEmpty
		fx.ops = append(fx.ops, result)
		return
	}
	fx.noteRemoved(q.id, figures.Purged, result.N)
	fx.Losses.purging(q, entry.Range{Last: math.MaxUint64}, Loss{WithQueue: true})
	m.removeQueue(q, fx)
	fx.ops = append(fx.ops, result)
}

// deletionFails reports whether the condition of an op Delete, DeleteEmpty or DeleteOwn fails.
func deletionFails(q *queueState, op *Op) bool {
	switch op.Kind {
	case DeleteEmpty:
		return q.hasOtherThan(op.Ranges)
	case DeleteOwn:
		return q.everEnqueued() > op.Number
	default:
		return op.IfEmpty && q.length() > 0
	}
}

// removeQueue removes a queue with its messages.
func (m *Machine) removeQueue(q *queueState, fx *Effects) {
	m.entries.removeInBulk(q, []entry.Range{{Last: math.MaxUint64}})
	m.remove(q, 0, math.MaxUint64, fx)
	q.messages.clear()
	q.expirations, q.bodySizes = nil, nil
	// Subtract the queue's records of dead letters and tracked publishes from the group's total.
	m.receipts.count(q, -1)
	m.queues.remove(q.id)
	fx.Deleted = append(fx.Deleted, q.id)
	if q.stream != nil {
		// A change with only a queue deletes the stream's files.
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id})
	}
}

// hasOtherThan reports whether the queue has a message outside the given ranges. It sorts the ranges
// in place.
func (q *queueState) hasOtherThan(ranges []entry.Range) (has bool) {
	eachGap(ranges, math.MaxUint64, func(r entry.Range) {
		if id, _, ok := q.messages.next(uint64(r.First)); ok && id <= uint64(r.Last) {
			has = true
		}
	})
	return has || q.delayedTotals().messages+q.retained() > 0
}

// eachGap calls fn for each range of ids in 0…upto that the given ranges do not cover. It sorts the
// given ranges in place.
//
// For example, the ranges 3…4 and 8…20 with an upto of 10 leave the gaps 0…2 and 5…7.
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
