package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// AppendTracked precedes AppendProducerSequence. Each target queue then also records the publish's sequence
// number itself, so it recognizes a retry in any group. The stream names the producer. The producer will
// never need to enqueue a number up to "settled" again. Brokers understand the op from format level 4 on.
func AppendTracked(dst []byte, stream, settled uint64) []byte {
	return binary.AppendUvarint(binary.LittleEndian.AppendUint64(append(dst, byte(Tracked)), stream), settled)
}

// readTracked reads the op Tracked, and the producer that follows it.
func (o *Op) readTracked(r *varint.Reader) {
	o.tracked, o.Death.Stream, o.settled = true, r.Uint64(), r.AtMost(maxSequence)
	o.readFollowingProducer(r)
}

// hasTracked reports whether the queue has received a tracked publish before.
func (q *queueState) hasTracked(op *Op) bool {
	if !op.tracked {
		return false
	}
	s := q.received[publishers].streams[op.Death.Stream]
	return s.has(op.Sequence)
}

// track records that the queue has received a publish, if the publish is tracked.
func (rs *receipts) track(q *queueState, op *Op) {
	if op.tracked {
		rs.receive(q, publishers, Death{op.Death.Stream, op.Sequence, rs.current.now}, op.settled)
		rs.limit(publishers)
	}
}

// trackedSection is a snapshot of a queue's record of tracked publishes.
type trackedSection struct{ received }

func (*trackedSection) tag() byte { return sectionTracked }
