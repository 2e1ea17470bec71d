package queue

import "fmt"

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
		if op.HasPriority && op.Priority != defaultPriority {
			m.queues.addQuorumLevels(op, fx)
		}
		m.enqueuer.enqueue(ordinal, op, fx)
	case AddRecipient:
		m.sessions.recipients[op.Session] = struct{}{}
	case RemoveRecipient:
		delete(m.sessions.recipients, op.Session)
	case MarkRedelivered:
		m.queues.markRedelivered(op.Queue)
	case Trim:
		m.streams.trimAll(fx)
	case Discard:
		applyDiscard(m, op, fx)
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
		m.deleter.settle(q, op.Ranges, fx)
	case Settle:
		m.deleter.settle(q, op.Ranges, fx)
	case Requeue, Return:
		m.retrier.applyReturn(q, op, fx)
	case Delete, DeleteEmpty, DeleteOwn:
		m.deleter.delete(ordinal, q, op, fx)
	case Purge:
		m.deleter.purge(ordinal, q, op, fx)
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

// length returns the number of all messages of a queue, including the delayed ones and those that a stream retains.
func (q *queueState) length() uint64 {
	return uint64(q.messages.live) + q.delayedTotals().messages + q.retained()
}
