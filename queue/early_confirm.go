package queue

// A submission with an ack quorum below the majority is confirmed before it is applied, and so without the results of
// its ops. Its gateway asks for such a quorum only if it expects no refusal. But the gateway knows only what its own
// copy of the topology said when the publish was routed. A policy may have limited the queue since, or the group may
// still have a limit that the topology has dropped. So the leader checks the submission against the group's own state.

// MayRefuse takes the ops of one submission, and reports whether one of them could fail if it were applied to the
// queues with their present settings. It costs O(ops).
func (m *Machine) MayRefuse(ops []byte) bool {
	var op Op
	for b := batchOfOps(ops); b.NextOp(&op); {
		if op.hasCondition() || !m.queues.acceptAll(&op) {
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
		return op.Sequence > 0 || op.limitRule == RefuseIfFull // A producer's sequence number may be too old.
	case AppendClaimed:
		return len(op.name) > 0 // Another client may have claimed the producer's name.
	case SettleIfStored, RestoreStream, InEpoch:
		return true
	}
	return false
}
