package queue

import "hash/fnv"

// A submission with an ack quorum below the majority is confirmed before it is applied, and so without the results of
// its ops. Its gateway asks for such a quorum only if it expects no refusal. But the gateway knows only what its own
// copy of the topology said when the publish was routed. A policy may have limited the queue since, or the group may
// still have a limit that the topology has dropped. So the leader checks the submission against the group's own state.

// MayRefuse takes the ops of one submission, and reports whether one of them could fail if it were applied to the
// queues with their present settings. "coming" must have noted all submissions that precede this one and are not
// applied yet. If it is nil, each numbered publish could fail. The method costs O(ops).
func (m *Machine) MayRefuse(ops []byte, coming *ComingSequences) bool {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.hasCondition() || !m.queues.acceptAll(&op) {
			return true
		}
		if op.Sequence > 0 && m.producers.mayBeTooOld(&op, coming) {
			return true
		}
	}
	return false
}

// acceptAll reports whether each queue that an op names exists, and none of its destinations may refuse a message.
func (qs *queueSet) acceptAll(op *Op) bool {
	if op.Queue != 0 && qs.find(op.Queue) == nil {
		return false
	}
	for i := range op.Queues() {
		if q := qs.find(op.QueueAt(i)); q == nil || q.settings.Refuses() || q.fence.sealed {
			return false
		}
	}
	return true
}

// hasCondition reports whether an op can fail in a queue that exists, and whose settings refuse nothing.
func (op *Op) hasCondition() bool {
	switch op.Kind {
	case Enqueue, EnqueueExpiring:
		return op.limitRule == RefuseIfFull
	case AppendClaimed:
		return len(op.name) > 0 // Another client may have claimed the producer's name.
	case SettleIfStored, RestoreStream, InEpoch:
		return true
	}
	return false
}

// A numbered publish fails only if its number is below its producer's window. A duplicate is a success, and needs no
// commit either: its original precedes it in the log, so every log that has the duplicate has the original too. The
// window records each number by itself, and is part of the replicated state. So a failover that loses a confirmed
// publish also loses its record, and a retry then counts as new, whatever later numbers the group has stored.

// mayBeTooOld reports whether a publish's number could be below a window by the time that the publish is applied.
func (ps *producers) mayBeTooOld(op *Op, coming *ComingSequences) bool {
	if coming == nil || op.Sequence+ProducerWindow <= coming.highest[hashProducer(op)] {
		return true
	}
	for _, p := range [...]*producer{ps.byKey[string(op.producer)], ps.byKey[string(op.withoutUser)]} {
		if p != nil && p.below(op.Sequence) {
			return true
		}
	}
	for i := range op.Queues() {
		if q := ps.queues.find(op.QueueAt(i)); q != nil && q.askFormerGroups(op) == belowFormerWindow {
			return true
		}
	}
	return false
}

// ComingSequences holds an upper bound of each producer's sequence numbers in the submissions that a leader has
// accepted, but not applied yet. Those will move the producer's window. The zero value has noted no submission.
type ComingSequences struct {
	highest map[uint64]uint64 // by hashProducer; a collision only raises a bound
}

// Note adds the ops of a submission. It costs O(ops).
func (c *ComingSequences) Note(ops []byte) {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.Sequence == 0 {
			continue
		}
		if c.highest == nil {
			c.highest = make(map[uint64]uint64)
		}
		key := hashProducer(&op)
		c.highest[key] = max(c.highest[key], op.Sequence)
	}
}

// IsFull reports whether c has more producers than a group remembers.
func (c *ComingSequences) IsFull() bool { return len(c.highest) > maxProducers }

// Reset forgets all submissions.
func (c *ComingSequences) Reset() {
	const reused = 64 // A small map is kept, so that a producer that awaits each confirm costs no allocation.
	if len(c.highest) > reused {
		c.highest = nil
	}
	clear(c.highest)
}

func hashProducer(op *Op) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(op.producer) // It never fails.
	return h.Sum64()
}
