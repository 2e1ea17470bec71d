package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A group remembers its producers' sequence numbers, so that it can drop the retry of a publish that it has stored. But
// a relocated queue may not take all those numbers along, and its new group would then store a retry again. So each
// target queue of a tracked publish also records the number itself, and takes that record to any group: see "Tracked
// publishes" in doc.go.
//
// The queue uses the same kind of record as for dead letters (see received.go). That is why a publish is described
// by a Death here, and why the number that identifies its producer is called a stream. The constant "publishers"
// selects the queue's record of tracked publishes, rather than its record of dead letters.

// AppendTracked makes a publish a tracked one. Call it before AppendProducerSequence. The argument "stream"
// identifies the producer. The producer will never again need to enqueue a sequence number up to "settled". Brokers
// understand the op from format level 4 on.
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
		rs.limit(publishers) // If the group's records have grown too large, forget the older half.
	}
}

// trackedSection is a snapshot of a queue's record of tracked publishes.
type trackedSection struct{ received }

func (*trackedSection) tag() byte { return sectionTracked }
