package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// A broker may submit a producer's publish before it has checked that its routes are current. If the route turns
// out to lack a queue, the client is told that the publish has failed, although the other queues have stored it.
// The client's retry must then reach only the queue that was left out.
//
// A group usually keeps one window of a producer's sequence numbers for all its queues, and would drop that retry
// as a duplicate. So the op ForEachQueue makes the group record the number in a separate window for each target
// queue.

// MaxQueueWindows is a limit that the submitting broker must keep. Within ProducerWindow consecutive sequence
// numbers, a producer should use the op ForEachQueue for at most this many queues of a group. Each queue's window
// takes up to 1 KiB, and each publish searches the list of those windows.
const MaxQueueWindows = 16

// AppendForEachQueue appends the op ForEachQueue. Call it before AppendProducerSequence. A retry then counts as a
// duplicate only in the queues that this publish names. Brokers understand the op from format level 6 on.
func AppendForEachQueue(dst []byte) []byte { return append(dst, byte(ForEachQueue)) }

// queueHas reports whether a queue's own window has a publish. p may be nil.
func (p *producer) queueHas(q entry.QueueID, op *Op) bool {
	if p == nil {
		return false
	}
	w := p.findWindow(windowScope{queue: q})
	return w != nil && w.hasPublish(op)
}

// allQueuesHave reports whether a publish is recorded in the window of each of its target queues.
func (p *producer) allQueuesHave(op *Op) bool {
	for i := range op.Queues() {
		if !p.queueHas(op.QueueAt(i), op) {
			return false
		}
	}
	return op.Queues() > 0
}
