package queue

// A gateway repeats a submission whose results it has not received. If the submission was applied before, the machine
// applies nothing, and reports only the failures again.
//
// The session remembers which of its latest ops were refused, but not why. So the code is derived from the present
// state. A publish may therefore fail although it was accepted the first time: the producer's window has moved on, the
// result is forgotten, or the queues have been deleted. That is allowed, because a failure does not promise that the
// message was never stored.

// repeatResults reproduces the failures of the current submission, which was applied before.
func (m *Machine) repeatResults(fx *Effects) {
	b, op := &m.current.batch, &m.op
	s := m.sessions.byID[b.Session]
	for ordinal := 0; b.NextOp(op); ordinal++ {
		refused, known := s.refused.has(b.Seq, uint32(ordinal))
		r := repeatedOp{op: op, ordinal: ordinal, refused: refused, forgotten: !known}
		switch op.Kind {
		case TakeOver, HandOver, InEpoch:
			m.checkEpoch(ordinal, op, fx)
		case Append, AppendClaimed:
			r.answerAppend(m.queues.find(op.Queue), fx)
		case StoreOffset, StoreInTurn:
			if refused {
				fx.report(ordinal, op, Full)
			}
		case RestoreStream:
			r.failIfInDoubt(Full, fx)
		case SettleIfStored:
			r.failIfInDoubt(Skipped, fx)
		case Enqueue, EnqueueExpiring:
			r.answerPublish(&m.producers, &m.queues, fx)
		}
	}
}

// repeatedOp is an op of a repeated submission, with what the session remembers of its first result.
type repeatedOp struct {
	op        *Op
	ordinal   int
	refused   bool
	forgotten bool // the op is older than the session's record, so it may have been refused
}

// failIfInDoubt reports the code unless the op is known to have succeeded.
func (r repeatedOp) failIfInDoubt(code Code, fx *Effects) {
	if r.refused || r.forgotten {
		fx.report(r.ordinal, r.op, code)
	}
}

// answerAppend reports an append to the stream q as failed if q would refuse it now, or has refused it before.
func (r repeatedOp) answerAppend(q *queueState, fx *Effects) {
	switch code := appendRefusal(q, r.op); {
	case code != OK:
		fx.report(r.ordinal, r.op, code)
	case r.refused:
		// Another client had claimed the producer's name, although the stream may have forgotten that claim since.
		fx.report(r.ordinal, r.op, Full)
	}
}

// answerPublish reports the failure of a publish, if any. The producer's record overrides the session's, because a
// refused publish may have been enqueued later, in another session.
func (r repeatedOp) answerPublish(ps *producers, qs *queueSet, fx *Effects) {
	op := r.op
	var p *producer // nil unless the publish's number is in a producer's window, or below it
	if op.Sequence > 0 {
		p = ps.findEnqueued(op, qs.epochOf(op))
	}
	switch {
	case p != nil && p.below(op.Sequence):
		p.refuse(r.ordinal, op, fx)
	case p != nil: // The publish was enqueued.
	case r.refused || (r.forgotten && op.mayMeetLimit()):
		fx.report(r.ordinal, op, qs.repeatedRefusal(op))
	case qs.lacksAll(op):
		fx.report(r.ordinal, op, NoQueue)
	}
}
