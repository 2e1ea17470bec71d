package queue

// A submission with an ack quorum below the majority is confirmed before it is applied, and so without the results of
// its ops. Its gateway asks for such a quorum only if it expects no refusal. But the gateway knows only what its own
// copy of the topology said when the publish was routed. A policy may have limited the queue since, or the group may
// still have a limit that the topology has dropped. So the leader checks the submission against the group's own state.

// MayRefuse takes the ops of one submission, and reports whether one of them could fail if it were applied to the
// queues with their present settings. It costs O(ops).
func (m *Machine) MayRefuse(ops []byte) bool {
	refusesNothing := func(q *queueState) bool { return !q.settings.Refuses() && !q.fence.sealed }
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.hasCondition() || !m.queues.hasAllOf(&op, refusesNothing) {
			return true
		}
	}
	return false
}

// HasQueuesOf takes the ops of one submission, and reports whether every queue that they name exists.
func (m *Machine) HasQueuesOf(ops []byte) bool {
	anyQueue := func(*queueState) bool { return true }
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if !m.queues.hasAllOf(&op, anyQueue) {
			return false
		}
	}
	return true
}

// hasAllOf reports whether each queue that an op names exists, and each queue in its list of destinations suits.
func (qs *queueSet) hasAllOf(op *Op, suits func(*queueState) bool) bool {
	if op.Queue != 0 && qs.find(op.Queue) == nil {
		return false
	}
	for i := range op.Queues() {
		if q := qs.find(op.QueueAt(i)); q == nil || !suits(q) {
			return false
		}
	}
	return true
}

// hasCondition reports whether an op can fail in a queue that exists, and whose settings refuse nothing.
func (op *Op) hasCondition() bool {
	switch op.Kind {
	case Enqueue, EnqueueExpiring:
		return op.Sequence > 0 || op.limitRule == RefuseIfFull // A producer's sequence number may be too old.
	case AppendClaimed:
		return len(op.name) > 0 // Another client may have claimed the producer's name.
	case SettleIfStored, RestoreStream, InEpoch:
		return true
	}
	return false
}
