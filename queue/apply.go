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
	m.current.index = index
	m.entries.beginEntry()
	// The difference between the wall clock and the group's clock is 0, unless this entry has an op WallClock.
	m.streams.skew = 0
	b := &m.current.batch
	if err := b.Open(payload); err != nil {
		return err
	}
	before := m.current.now
	m.current.now = max(m.current.now, b.Now)
	// The group keeps records by which it recognizes repeated dead letters and publishes. The clock has advanced, so
	// forget the records that have expired. The two sweeps run only once an hour, and compare the clock with "before"
	// to see whether a new hour has begun.
	m.receipts.sweep(before)
	m.producers.sweepFormer(before)
	m.producers.forgetIdle(m.current.now)
	for b.NextSubmission() {
		r := Result{Session: b.Session, Seq: b.Seq}
		// fx.ops collects the results of all ops of the entry. This submission's results begin at "first".
		first := len(fx.ops)
		if m.sessions.accept(b.Session, b.Seq) {
			for ordinal := 0; b.NextOp(&m.op); ordinal++ {
				// This kind of ack counts only if the submission's earlier ops have succeeded.
				if m.op.Kind == SettleIfStored && hasFailure(fx.ops[first:]) {
					m.sessions.refuse(ordinal, &m.op, Skipped, fx)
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
	// Finish the chunks in which streams have collected this entry's messages.
	m.streams.sealAll(fx)
	b.close()
	m.op = Op{} // The op points into the payload, and would keep a large payload in memory.
	m.entries.endEntry(fx)
	return nil
}

// repeatResults reproduces the results of a submission that was already applied, because the gateway never received
// them. Only failures are reported again. The session remembers which of its latest ops were refused, but not why. So
// an op is "refused", not refused, or "forgotten" if it is older than that record. Its code is derived from that and
// from the present state. The first line that fits applies, and an op that fits none has succeeded:
//
//	op                     condition                                          code
//	TakeOver, InEpoch      the queue is gone, or has another epoch            Replaced
//	Append, AppendClaimed  the stream would refuse it now                     see appendRefusal
//	                       refused                                            Full
//	RestoreStream          refused or forgotten                               Full
//	SettleIfStored         refused or forgotten                               Skipped
//	a publish              its number is below the producer's window          TooOld
//	                       its number is in the producer's window             none: it was enqueued
//	                       refused, or forgotten and not a restored message   Full or Relocating
//	                       all its queues are gone                            NoQueue
//
// So a publish may fail although it was accepted the first time: the window has moved on, the result is forgotten, or
// the queues have been deleted. That is allowed, because a failure does not promise that the message was never stored.
func (m *Machine) repeatResults(fx *Effects) {
	s := m.sessions.byID[m.current.batch.Session]
	for ordinal := 0; m.current.batch.NextOp(&m.op); ordinal++ {
		if m.op.Kind == TakeOver || m.op.Kind == InEpoch {
			m.checkEpoch(ordinal, &m.op, fx)
		}
		// known is false if the op is forgotten.
		refused, known := s.refused.has(m.current.batch.Seq, uint32(ordinal))
		mayBeRefused := refused || !known
		if m.op.Kind == Append || m.op.Kind == AppendClaimed {
			code := appendRefusal(m.queues.find(m.op.Queue), &m.op)
			// A stream refuses an append with the code Full if another client has claimed the producer's name. Such a
			// refusal must be repeated even if the stream has forgotten that claim since.
			if code == OK && refused {
				code = Full
			}
			if code != OK {
				fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: m.op.Kind, Code: code})
			}
		}
		if m.op.Kind == RestoreStream && mayBeRefused {
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: m.op.Kind, Code: Full})
		}
		if m.op.Kind == SettleIfStored && mayBeRefused {
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: m.op.Kind, Code: Skipped})
		}
		if m.op.Kind != Enqueue && m.op.Kind != EnqueueExpiring {
			continue
		}
		// For a numbered publish, the producer's record comes first. p is nil if that record lacks the number.
		if m.op.Sequence > 0 {
			if p := m.producers.findEnqueued(&m.op, m.queues.epochOf(&m.op)); p != nil {
				if p.below(m.op.Sequence) {
					p.refuse(ordinal, &m.op, fx)
				}
				continue // Unless it is too old, the publish was enqueued, either at the first attempt or later in another session.
			}
		}
		if refused || (!known && !m.op.Restored.present) { // No limit applies to a restored message.
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: m.op.Kind, Code: m.queues.repeatedRefusal(&m.op)})
		} else if m.queues.lacksAll(&m.op) {
			fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: m.op.Kind, Code: NoQueue})
		}
	}
}

// applyOp applies one op. ordinal is the op's position in its submission, by which a result refers to the op.
func (m *Machine) applyOp(ordinal int, op *Op, fx *Effects) error {
	if op.Kind == Enqueue || op.Kind == EnqueueExpiring {
		// A quorum queue gets its priority levels only when a message first needs another level than the default
		// one.
		if op.HasPriority && op.Priority != DefaultPriority {
			m.queues.addQuorumLevels(op, fx)
		}
		m.enqueue(ordinal, op, fx)
		return nil
	}
	switch op.Kind {
	case AddRecipient:
		m.sessions.recipients[op.Session] = struct{}{}
		return nil
	case RemoveRecipient:
		delete(m.sessions.recipients, op.Session)
		return nil
	case MarkRedelivered:
		m.queues.markRedelivered(op.Queue)
		return nil
	case Trim:
		m.streams.trimAll(fx)
		return nil
	case WallClock:
		m.streams.skew = op.skew
		return nil
	}
	q := m.queues.find(op.Queue)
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
		m.streams.apply(ordinal, q, op, fx)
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
		// A message may still be on its way from the queue's former group, and must then be ignored when it comes.
		q.countAsArrived(op.Ranges)
		m.settle(q, op.Ranges, fx)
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
	case Remember:
		m.keys.applyRemember(q, op)
		m.current.touch(q, fx)
	case Sweep:
		m.keys.keysOf(q).sweep(op.Limit, op.Lifetime, m.current.now)
		m.current.touch(q, fx)
	case Configure:
		return m.applyConfigure(q, op, fx)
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
	// These two calls change no replicated state. The first serves a running backup, which collects newly enqueued
	// messages from fx. This submission may have enqueued the dead letters of the messages that it settles. The backup
	// already has the originals, so the call hides those dead letters from it. The second call lists the discarded
	// messages for traces.
	fx.forgetOwnDeadLetters()
	fx.Losses.settling(q, ranges)
	before := totals{uint64(q.messages.live), q.bodyBytes} // without delayed messages, which never count as unacked
	lengthBefore := q.length()                             // with delayed messages
	for _, r := range ranges {
		m.remove(q, uint64(r.First), uint64(r.Last), fx)
	}
	// A message is unacked until its Settle op is applied, so the removed messages leave the unacked totals.
	q.subtractUnacked(before.messages-uint64(q.messages.live), before.bytes-q.bodyBytes)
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
	q.removeBodySizes(first, last)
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

func (m *Machine) create(ordinal int, q *queueState, op *Op, fx *Effects) error {
	settings, err := op.Settings()
	if err != nil {
		return err
	}
	if q != nil {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: Create, Code: Exists})
		return nil
	}
	m.queues.add(op.Queue, settings)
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

// delete removes a queue, unless the op's condition fails. A Delete with IfEmpty allows no message, a DeleteEmpty
// allows only those in op.Ranges, and a DeleteOwn allows at most op.Number messages in the queue's whole life.
func (m *Machine) delete(ordinal int, q *queueState, op *Op, fx *Effects) {
	if q.stream != nil {
		m.streams.seal(q, fx) // Finish the open chunk, so that q.length includes this entry's earlier messages.
	}
	result := OpResult{Op: ordinal, Kind: op.Kind, N: q.length()}
	if (op.Kind == Delete && op.IfEmpty && result.N > 0) ||
		(op.Kind == DeleteEmpty && q.hasOtherThan(op.Ranges)) ||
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
		id, _, ok := q.messages.next(uint64(r.First))
		has = has || (ok && id <= uint64(r.Last))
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
