package queue

import "encoding/binary"

// This file enqueues dead letters in their target queues. A source may send a dead letter several times, so each
// target records which deaths it has received. "Dead letters" in doc.go explains the rules.
//
// There are two ops. A source usually sends the op KeptLetter: it keeps its message, and repeats the op until all
// targets have the dead letter. A source that accepts a refusal sends the op DeadLetter.
// The two differ in how they treat a target, and in when they report a failure (an OpResult):
//
//	the target                DeadLetter                             KeptLetter
//	has room                  records the death, stores the letter   the same
//	has received that death   ignores the letter                     the same, and prolongs the record
//	is full                   records the death, refuses the letter  records nothing, so a repeat can succeed
//	the op fails if           no target has taken the letter         any target is full or missing
//
// "Full" means at a length limit at which the queue refuses publishes (Settings.Refuses). In both ops, a full or
// missing target doesn't keep the others from storing the letter. But no target gets an op KeptLetter while one of them is
// frozen, or has moved away.

// AppendDeadLetter marks the caller's next enqueue as the dead letter of the given death. Each
// target queue accepts the dead letter once, however often it is retried. The source queue numbers its
// deaths (Death.Sequence), and all dead messages up to the number "settled" have left that queue. Brokers
// understand the op from format level 2 on.
//
// REQUIRES: of.Sequence > 0.
func AppendDeadLetter(dst []byte, of Death, settled uint64) []byte {
	return binary.AppendUvarint(of.append(append(dst, byte(DeadLetter))), settled)
}

// enqueueDeadLetter applies an op DeadLetter: see the table at the top of the file. A full queue's refusal is
// permanent, because the queue has recorded the death, and so ignores a repeat. The op's failure is only used for
// statistics, so the session doesn't remember it for a repeated submission.
func (e *enqueuer) enqueueDeadLetter(ordinal int, op *Op, fx *Effects) {
	taken, failure := false, NoQueue
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		if q == nil {
			continue
		}
		isNew := e.receipts.receive(q, deadLetters, op.Death, op.settled)
		switch {
		case !isNew:
			taken = true
		case e.current.findsFull(q, op):
			failure = Full
			// A full queue with reject-publish-dlx still takes the message, in order to dead-letter it in turn.
			if e.overflow(q, op, fx) {
				taken = true
			}
		default:
			taken = true
			e.putDeadLetter(q, op, fx)
		}
	}
	if !taken {
		fx.report(ordinal, op, failure)
	}
	e.receipts.limit(deadLetters) // Forget the older records if the group now has too many.
}

// AppendKeptLetter is like AppendDeadLetter, for a source that keeps its message until all targets have
// the dead letter. The op has a result if any of its queues is full or missing, and the source can then
// repeat it. Brokers understand the op from format level 5 on.
func AppendKeptLetter(dst []byte, of Death, settled uint64) []byte {
	return binary.AppendUvarint(of.append(append(dst, byte(KeptLetter))), settled)
}

// enqueueKeptLetter applies an op KeptLetter: see the table at the top of the file. The session remembers a failure,
// and reports it again if the submission is repeated. Otherwise the repetition would have no result, which the source
// would take for a success.
func (e *enqueuer) enqueueKeptLetter(ordinal int, op *Op, fx *Effects) {
	if e.refuseIfSealed(ordinal, op, fx) {
		return
	}
	failure := OK
	for i := range op.Queues() {
		q := e.queues.find(op.QueueAt(i))
		switch {
		case q == nil:
			failure = NoQueue
		case q.received[deadLetters].has(op.Death):
			// Another target may stay full for days. If the record expired meanwhile, this queue would store the
			// dead letter again.
			q.received[deadLetters].prolong(op.Death.Stream, e.current.now)
		case e.current.findsFull(q, op):
			failure = Full
		default:
			e.receipts.receive(q, deadLetters, op.Death, op.settled)
			e.putDeadLetter(q, op, fx)
		}
	}
	if failure != OK {
		e.sessions.refuse(ordinal, op, failure, fx)
	}
	e.receipts.limit(deadLetters) // Forget the older records if the group now has too many.
}

// putDeadLetter enqueues a dead letter. It is marked as redelivered if the queue may have forgotten an earlier copy.
func (e *enqueuer) putDeadLetter(q *queueState, op *Op, fx *Effects) {
	e.put(q, op, 0, fx)
	if q.received[deadLetters].mayHaveForgotten(op.Death) {
		// Raise the level's redelivery mark to the new message. That also marks the messages before it.
		l := q.levelForOp(op)
		l.RedeliverTo = max(l.RedeliverTo, l.Last)
	}
}

// mayHaveForgotten reports whether a death is no later than the latest one whose record the queue has dropped.
func (r *received) mayHaveForgotten(d Death) bool { return r.forgotten != 0 && d.At <= r.forgotten }
