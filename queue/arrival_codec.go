package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file encodes and decodes an arrival: the extra state of a queue that was relocated to this group (see
// arrival.go). Checkpoints and the ops Adopt and TakeOver contain an arrival. doc.go has its layout.

// checkAdopted returns the error with which restoreAdopted would fail.
func checkAdopted(op *Op, settings Settings) error {
	q := &queueState{settings: settings}
	q.addLowerLevels()
	return q.restoreAdopted(op.arrival, 0)
}

// restoreAdopted reads what encodeAdopted wrote.
func (q *queueState) restoreAdopted(b []byte, now int64) error {
	in := &blockReader{fields: varint.NewReader(b)}
	a := q.restoreArrival(in)
	a.since = now
	rank := 0
	q.eachLevel(func(l *Level, base uint64) {
		l.Last, l.RedeliverTo = a.limits[rank], entry.MessageID(base+in.uvarint())
		rank++
	})
	// The records of the two origins, dead letters and tracked publishes, follow unless they were omitted as empty.
	for from := range origins {
		if in.next().Len() > 0 {
			q.received[from].restore(in)
		}
	}
	q.arrival = a
	return in.done()
}

// append appends the encoded arrival to b. out.flush writes b out whenever b is nearly full.
func (a *arrival) append(out *blockWriter, b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(out.flush(b), a.number)
	b = binary.LittleEndian.AppendUint64(b, uint64(a.since))
	b = varint.AppendFlags(b, a.complete, a.awaitsDelayed, a.hasEpoch)
	// a.limits holds each priority level's last id in the former group. It is stored without the rank's prefix.
	for rank, last := range a.limits {
		b = binary.AppendUvarint(out.flush(b), uint64(last)-baseOf(rank))
	}
	ranges := a.arrivedIDs.Ranges()
	b = binary.AppendUvarint(out.flush(b), uint64(len(ranges)))
	for _, r := range ranges {
		b = binary.AppendUvarint(out.flush(b), uint64(r.First))
		b = binary.AppendUvarint(b, uint64(r.Last-r.First))
	}
	b = binary.AppendUvarint(out.flush(b), uint64(len(a.producers)))
	for i := range a.producers {
		b = varint.AppendBytes(out.flush(b), a.producers[i].key)
		b = a.producers[i].window.append(out, b)
		// Only an arrival from an op TakeOver has an epoch, and records how long each producer has been idle.
		if a.hasEpoch {
			b = binary.AppendUvarint(out.flush(b), uint64(a.producers[i].idle))
		}
	}
	return b
}

// restoreArrival reads the output of the append method above. REQUIRES: the queue's priority levels
// exist.
func (q *queueState) restoreArrival(in *blockReader) *arrival {
	a := &arrival{number: in.uint64(), since: in.time()}
	in.next().Flags(&a.complete, &a.awaitsDelayed, &a.hasEpoch)
	// Accept a last id only in the lower half of its level's range, so that enough ids remain for new messages. That
	// range is smaller in a queue with several priority levels (q.lower), because the top bits of an id then hold the
	// level's rank.
	maxLastID := uint64(maxMessage) / 2
	if q.lower != nil {
		maxLastID = 1 << (rankShift - 1)
	}
	q.eachLevel(func(_ *Level, base uint64) {
		a.limits = append(a.limits, entry.MessageID(base+in.atMost(maxLastID)))
	})
	a.restoreArrivedIDs(in)
	for range in.uvarint() {
		// A producer's key has up to 3 names (vhost, producer and user), each after a length of up to 2 bytes.
		p := formerProducer{key: string(in.take(in.atMost(3 * (2 + maxProducerName))))}
		p.window.restore(in)
		if a.hasEpoch {
			p.idle = int64(in.atMost(uint64(producerMemory)))
		}
		isOutOfOrder := func() bool { return len(a.producers) > 0 && p.key < a.producers[len(a.producers)-1].key }
		if in.failed() || !validProducer(p.key) || isOutOfOrder() {
			in.fail("producer of a former group")
			return a
		}
		a.producers = append(a.producers, p)
	}
	return a
}

// restoreArrivedIDs reads the ids that the arrived messages had in their former group, as ascending ranges. The ids
// belong to ready and to delayed messages. Delayed messages have the highest ids of a queue, so maxDelayedID is the
// bound for both kinds.
func (a *arrival) restoreArrivedIDs(in *blockReader) {
	next := uint64(1)
	for range in.uvarint() {
		first, span := in.uvarint(), in.uvarint()
		if in.failed() || first < next || first > maxDelayedID || span > maxDelayedID-first {
			in.fail("ids of arrived messages")
			return
		}
		a.arrivedIDs.AddWhole(entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + span)})
		next = first + span + 1
	}
}

// validProducer reports whether a producer's key consists of a vhost, a name and an optional user, as splitProducer
// expects.
func validProducer(key string) bool {
	r, parts := varint.NewReader([]byte(key)), 0
	for ; r.Len() > 0; parts++ {
		readName(&r)
	}
	return !r.Failed() && (parts == 2 || parts == 3)
}
