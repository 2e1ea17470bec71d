package queue

import (
	"slices"
	"strings"
)

// A producer may retry a publish after its queue was relocated. So the queue brings the producers' deduplication
// windows along, and its new group checks each numbered publish against them.

// formerProducer is a producer's deduplication window from a former group. The window records which of the producer's
// sequence numbers that group has enqueued, in any of its queues. A queue may hold the same producer key once for
// each of its former groups.
type formerProducer struct {
	key    string
	window dedupWindow
	idle   int64 // nanoseconds from its last publish there to the op TakeOver; 0 after an op Adopt
}

// compareKey orders an arrival's producers.
func (p formerProducer) compareKey(key string) int { return strings.Compare(p.key, key) }

// formerVerdict is what a queue's former groups know of a numbered publish.
type formerVerdict uint8

const (
	newToFormerGroups     formerVerdict = iota
	enqueuedInFormerGroup               // the publish is a retry
	belowFormerWindow                   // its number is too old to check
)

// askFormerGroups looks a numbered publish up in the windows that the queue has brought along.
func (q *queueState) askFormerGroups(op *Op) formerVerdict {
	if q.arrival == nil || len(q.arrival.producers) == 0 {
		return newToFormerGroups
	}
	verdict := q.arrival.lookUp(op.producer, op)
	if verdict == newToFormerGroups {
		// Version 0.1.0 recorded no users.
		verdict = q.arrival.lookUp(op.withoutUser, op)
	}
	return verdict
}

// lookUp searches the windows of the producer with the given key, which may be nil. The first window to which the
// publish is not new decides.
func (a *arrival) lookUp(key []byte, op *Op) formerVerdict {
	if key == nil {
		return newToFormerGroups
	}
	first, _ := slices.BinarySearchFunc(a.producers, string(key), formerProducer.compareKey)
	for i := first; i < len(a.producers) && a.producers[i].key == string(key); i++ {
		w := &a.producers[i].window
		if w.below(op.Sequence) {
			return belowFormerWindow
		}
		if w.hasPublish(op) {
			return enqueuedInFormerGroup
		}
	}
	return newToFormerGroups
}

// hadInFormerGroup reports whether a former group of the queue already enqueued a producer's publish.
func (q *queueState) hadInFormerGroup(op *Op) bool {
	return q.askFormerGroups(op) == enqueuedInFormerGroup
}

// tooOldForQueue refuses a publish whose sequence number is below a window that one of its queues has brought along.
// It reports whether it refused the publish.
func (ps *producers) tooOldForQueue(ordinal int, op *Op, fx *Effects) bool {
	for i := range op.Queues() {
		q := ps.queues.find(op.QueueAt(i))
		if q == nil || q.arrival == nil {
			continue
		}
		q.forgetFormerProducers(ps.current.now)
		if q.askFormerGroups(op) == belowFormerWindow {
			vhost, name, _ := op.Producer()
			ps.sessions.refuse(ordinal, op, TooOld, fx)
			fx.TooOld = append(fx.TooOld, SequencedPublish{Vhost: string(vhost), Producer: string(name), Sequence: op.Sequence})
			return true
		}
	}
	return false
}

// forgetFormerProducers drops the producers of former groups a day (producerMemory) after the queue came to this
// group.
func (q *queueState) forgetFormerProducers(now int64) {
	if a := q.arrival; a != nil && a.producers != nil && now-a.since >= int64(producerMemory) {
		a.producers = nil
	}
}
