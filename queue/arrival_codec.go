package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// append encodes an arrival in the checkpoint format.
func (a *arrival) append(out *blockWriter, b []byte) []byte {
	b = binary.LittleEndian.AppendUint64(out.flush(b), a.number)
	b = binary.LittleEndian.AppendUint64(b, uint64(a.since))
	all := byte(0)
	if a.all {
		all = 1
	}
	b = append(b, all)
	for rank, last := range a.limits {
		b = binary.AppendUvarint(out.flush(b), uint64(last)-baseOf(rank))
	}
	ranges := a.came.Ranges()
	b = binary.AppendUvarint(out.flush(b), uint64(len(ranges)))
	for _, r := range ranges {
		b = binary.AppendUvarint(out.flush(b), uint64(r.First))
		b = binary.AppendUvarint(b, uint64(r.Last-r.First))
	}
	b = binary.AppendUvarint(out.flush(b), uint64(len(a.past)))
	for i := range a.past {
		b = binary.AppendUvarint(out.flush(b), uint64(len(a.past[i].key)))
		b = append(b, a.past[i].key...)
		b = a.past[i].window.append(out, b)
	}
	return b
}

// restoreArrival reads what append wrote. REQUIRES: the queue has its levels.
func (q *queueState) restoreArrival(in *blockReader) *arrival {
	a := &arrival{number: in.uint64(), since: int64(in.uint64())}
	if all := in.take(1); all != nil {
		a.all = all[0] == 1
	}
	most := uint64(maxMessage) / 2 // There has to be room for the ids of new messages.
	if q.lower != nil {
		most = 1 << (rankShift - 1)
	}
	q.eachLevel(func(_ *Level, base uint64) {
		last := in.uvarint()
		if last > most {
			in.fail("limit")
			last = 0
		}
		a.limits = append(a.limits, entry.MessageID(base+last))
	})
	a.restoreCame(in)
	for range in.uvarint() {
		n := in.uvarint()
		if in.err != nil || n > 3*(2+maxProducerName) {
			in.fail("producer of a former group")
			return a
		}
		p := pastProducer{key: string(in.take(int(n)))}
		p.window.restore(in)
		if in.err != nil || !validProducer(p.key) || len(a.past) > 0 && p.key < a.past[len(a.past)-1].key {
			in.fail("producer of a former group")
			return a
		}
		a.past = append(a.past, p)
	}
	return a
}

func (a *arrival) restoreCame(in *blockReader) {
	next := uint64(1)
	for range in.uvarint() {
		first, more := in.uvarint(), in.uvarint()
		if in.err != nil || first < next || first > maxMessage || more > maxMessage-first {
			in.fail("ids of arrived messages")
			return
		}
		a.came.AddWhole(entry.Range{First: entry.MessageID(first), Last: entry.MessageID(first + more)})
		next = first + more + 1
	}
}

// validProducer reports whether splitProducer can split a key.
func validProducer(key string) bool {
	parts := 0
	for ; len(key) > 0; parts++ {
		n, w := binary.Uvarint([]byte(key[:min(len(key), binary.MaxVarintLen64)]))
		if w <= 0 || n > maxProducerName || n > uint64(len(key)-w) {
			return false
		}
		key = key[w+int(n):]
	}
	return parts == 2 || parts == 3
}
