package queue

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A broker may submit a publish before it knows that the route is current. If the route lacked a queue, the publish fails,
// and its retry must reach that queue and no other. A window for the whole group would take the retry for a duplicate. So
// such a publish goes into one window for each of its queues.

// MaxQueueWindows is how many queues of a group should get a producer's publishes with the op ForEachQueue, within one
// ProducerWindow. Each window takes up to 1 KiB, and a publish looks at all of them.
const MaxQueueWindows = 16

// AppendForEachQueue precedes AppendProducerSequence. The publish then makes its retry a duplicate only in the queues that
// it names. Brokers understand the op from format level 6 on.
func AppendForEachQueue(dst []byte) []byte { return append(dst, byte(ForEachQueue)) }

// queueHas reports whether a queue's own window has a publish. p may be nil.
func (p *producer) queueHas(q entry.QueueID, op *Op) bool {
	if p == nil {
		return false
	}
	w := p.findWindow(0, q)
	return w != nil && w.hasPublish(op)
}

// allQueuesHave reports whether each queue of a publish has it in its own window.
func (p *producer) allQueuesHave(op *Op) bool {
	for i := range op.Queues() {
		if !p.queueHas(op.QueueAt(i), op) {
			return false
		}
	}
	return op.Queues() > 0
}

// hasQueueWindows reports whether the producer needs a checkpoint of version 12.
func (p producerImage) hasQueueWindows() bool {
	return slices.ContainsFunc(p.later, func(w epochWindow) bool { return w.queue != 0 })
}
