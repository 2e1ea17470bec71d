package queue

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// currentEntry holds the index, the time and the payload of the entry that is being applied. Between two entries, it
// keeps the index and the time of the last one.
type currentEntry struct {
	index uint64
	now   int64 // the leader's time from the batch, in Unix nanoseconds; it never decreases
	batch Batch
	// refusing lists the queues that have refused an enqueue of the current submission with the rule RefuseIfFull.
	refusing []entry.QueueID
}

// contentOf returns the encoded content of an enqueue. It points into the entry's payload.
func (e *currentEntry) contentOf(op *Op) []byte {
	return e.batch.payload[op.Offset : op.Offset+op.Size]
}

// recordOf returns the record for an enqueue's message.
func (e *currentEntry) recordOf(op *Op, deliveries uint64) record {
	return record{place: packPlace(e.index, deliveries), offset: op.Offset, size: op.Size}
}

// headersOf returns the headers of an enqueue's content.
func (e *currentEntry) headersOf(op *Op) amqp.RawTable {
	c, _ := entry.ParseContent(e.contentOf(op))
	headers, _ := amqp.RawProperties(c.Properties).Headers()
	return headers
}

// bodySizeOf returns the body size of an enqueue's content.
func (e *currentEntry) bodySizeOf(op *Op) uint32 {
	return bodySize(e.contentOf(op))
}

// findsFull reports whether an enqueue meets a limit at which the queue refuses it.
func (e *currentEntry) findsFull(q *queueState, op *Op) bool {
	switch op.limitRule {
	case RefuseIfFull:
		return e.lacksRoom(q, op)
	case ExceedIfFull:
		return false
	default:
		return q.settings.Refuses() && q.full(e.bodySizeOf(op))
	}
}

// orderKeyOf returns the hash of the key by which q orders an enqueue's message. The key is the value of the header
// that Settings.GroupHeader names. The result is noKey if the queue is not ordered by key, or the message has no
// key.
func (e *currentEntry) orderKeyOf(q *queueState, op *Op) uint64 {
	if q.settings.GroupHeader == "" {
		return noKey
	}
	return hashOrderKey(e.contentOf(op), q.settings.GroupHeader)
}

// touch records that the entry has changed a queue, so that the dispatcher looks at the queue again. It adds the
// queue to fx.Touched, once per entry.
func (e *currentEntry) touch(q *queueState, fx *Effects) {
	if q.touched != e.index {
		q.touched = e.index
		fx.Touched = append(fx.Touched, q.id)
	}
}

// noteExpiring records that a queue has got a message that expires. It adds the queue to fx.Expiring, once per
// entry.
func (e *currentEntry) noteExpiring(q *queueState, fx *Effects) {
	if q.lastExpiring != e.index {
		q.lastExpiring = e.index
		fx.Expiring = append(fx.Expiring, q.id)
	}
}
