package queue

import "encoding/binary"

// AppendDeadLetter marks the caller's next enqueue as the dead letter of the given death. Each
// target queue accepts the dead letter once, however often it is retried. The argument "settled" is
// the sequence number up to which all dead messages have left the source queue. Brokers understand
// the op from format level 2 on.
//
// REQUIRES: of.Sequence > 0.
func AppendDeadLetter(dst []byte, of Death, settled uint64) []byte {
	return binary.AppendUvarint(of.append(append(dst, byte(DeadLetter))), settled)
}

// enqueueDeadLetter puts a dead letter into each target queue that has not received it yet. A full
// queue refuses the dead letter permanently, but the other queues still accept it. The op has a result
// only if no queue has the dead letter. That result only serves the counts, so the session doesn't remember it.
func (m *Machine) enqueueDeadLetter(ordinal int, op *Op, fx *Effects) {
	taken, failure := false, NoQueue
	for i := range op.Queues() {
		q := m.find(op.QueueAt(i))
		switch {
		case q == nil:
		case !m.receive(q, deadLetters, op.Death, op.settled):
			taken = true
		case !q.settings.Refuses() || !q.full(m.enqueuedBodySize(op)):
			taken = true
			m.put(q, op, 0, fx)
			if forgotten := q.received[deadLetters].forgotten; forgotten != 0 && op.Death.At <= forgotten {
				l := q.levelForOp(op)
				l.RedeliverTo = max(l.RedeliverTo, l.Last)
			}
		default:
			taken, failure = m.overflow(q, op, fx) || taken, Full
		}
	}
	if !taken {
		fx.ops = append(fx.ops, OpResult{Op: ordinal, Kind: op.Kind, Code: failure})
	}
	m.limitStreams(deadLetters)
}
