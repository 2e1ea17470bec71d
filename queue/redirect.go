package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A transaction keeps its publishes as encoded ops until it commits. If a target queue is relocated meanwhile, its
// publishes must go to another group. This file takes encoded enqueues apart, so that their queues can be replaced.

// PublishOp is an encoded enqueue that can be re-encoded for a subset of its queues.
type PublishOp struct {
	Queues     []entry.QueueID
	head, tail []byte // the bytes before the queue count, and after the queue ids
	producer   int    // how many bytes at the start of head hold the producer and the sequence
}

// DropProducer makes Append omit the producer and the sequence, so that the publish never counts as a duplicate. That
// is needed if one group may get the publish twice, in two ops for different queues. If both ops had the same sequence,
// the group would drop the second one.
func (p *PublishOp) DropProducer() { p.head, p.producer = p.head[p.producer:], 0 }

// Append appends the op with only the given queues.
func (p *PublishOp) Append(dst []byte, queues []entry.QueueID) []byte {
	dst = binary.AppendUvarint(append(dst, p.head...), uint64(len(queues)))
	for _, q := range queues {
		dst = binary.LittleEndian.AppendUint64(dst, uint64(q))
	}
	return append(dst, p.tail...)
}

// EachPublish calls fn for each op. All ops must be enqueues. The PublishOp shares memory with the
// given slice.
func EachPublish(ops []byte, fn func(*PublishOp)) error {
	var op Op
	b := batchOfOps(ops)
	for start := 0; b.NextOp(&op); start = b.ops.Offset() {
		fn(publishOpOf(&op, ops, start, b.ops.Offset()))
	}
	return b.Err()
}

// publishOpOf takes apart an enqueue that was decoded from ops[start:end].
func publishOpOf(op *Op, ops []byte, start, end int) *PublishOp {
	p := &PublishOp{Queues: make([]entry.QueueID, op.Queues())}
	for i := range p.Queues {
		p.Queues[i] = op.QueueAt(i)
	}
	// An enqueue ends with: queue count | queue ids | content size | content. op.Offset is the start of the
	// content, so count back from there to the end of the ids (behind), and to the start of the count (before).
	behind := int(op.Offset) - uvarintSize(uint64(op.Size))
	before := behind - len(op.queues) - uvarintSize(uint64(len(p.Queues)))
	p.head, p.tail = ops[start:before], ops[behind:end]
	if op.Sequence > 0 {
		p.producer = originSize(p.head)
	}
	return p
}

// originSize returns the size of an enqueue's prefix: the ops before it that name its producer and sequence.
// REQUIRES: head begins with that prefix.
func originSize(head []byte) int {
	r := varint.NewReader(head)
	op := Op{Kind: Kind(r.Byte())}
	op.readOrigin(&r)
	return r.Offset()
}
