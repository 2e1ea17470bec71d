package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// A purge or a deletion takes effect at its entry, whatever the queue's length. It cuts whole chunks out of the queue's
// tables, and leaves it to Free to count their messages off their entries. Replicas free at different times. That changes
// only which entries have a timestamp of their own, so an age may differ by ageStep.

const (
	// bulkChunks is the size of a table from which it is cut. A smaller one is emptied at once.
	bulkChunks = 64
	// freeChunks is how many chunks one call of Free handles.
	freeChunks = 32
)

// cutMessages removes most messages of the ranges, if the queue is long. The caller removes the rest.
func (m *Machine) cutMessages(q *queueState, ranges []entry.Range) {
	cut := q.messages.cut(ranges)
	bytes := sumOfCut(cut, &q.messages, q.bytes, func(r record) uint64 { return uint64(r.size) })
	q.bytes -= bytes
	m.removedBytes += bytes
	m.unfreed = append(m.unfreed, cut...)
	q.bodyBytes -= sumOfCut(q.bodySizes.cut(ranges), q.bodySizes, q.bodyBytes, func(size uint32) uint64 { return uint64(size - 1) })
	q.expirations.cut(ranges)
	q.orderKeys.cut(ranges)
}

// cut removes and returns the chunks that lie entirely within one of the ascending ranges. t may be nil. O(chunks).
func (t *table[V]) cut(ranges []entry.Range) (cut []*chunk[V]) {
	if t == nil || len(t.chunks) < bulkChunks {
		return nil
	}
	var kept []*chunk[V]
	for _, c := range t.chunks {
		for len(ranges) > 0 && uint64(ranges[0].Last) < c.end() {
			ranges = ranges[1:]
		}
		if len(ranges) > 0 && uint64(ranges[0].First) <= c.base {
			cut = append(cut, c)
			t.live -= c.live
		} else {
			kept = append(kept, c)
		}
	}
	t.chunks, t.recent = kept, [2]int{}
	return cut
}

// sumOfCut returns the share of the cut chunks in a sum over the whole table. It reads only the smaller side.
func sumOfCut[V comparable](cut []*chunk[V], rest *table[V], whole uint64, of func(V) uint64) uint64 {
	sum := func(chunks []*chunk[V]) (sum uint64) {
		for _, v := range pairs(chunks) {
			sum += of(v)
		}
		return sum
	}
	if len(cut) == 0 || len(cut) < len(rest.chunks) {
		return sum(cut)
	}
	return whole - sum(rest.chunks)
}

// IsFreeing reports whether Free has work.
func (m *Machine) IsFreeing() bool { return len(m.unfreed)+len(m.freed) > 0 }

// Free does a bounded part of the work that a large purge or deletion has left. It returns entries as Effects.Released does.
func (m *Machine) Free() (released []uint64) {
	m.free(min(len(m.unfreed), freeChunks))
	released, m.freed = m.freed, nil
	return released
}

// freeAll must precede a snapshot, in which no entry may count a message that is gone.
func (m *Machine) freeAll() { m.free(len(m.unfreed)) }

func (m *Machine) free(chunks int) {
	for _, r := range pairs(m.unfreed[:chunks]) {
		if m.releaseApplied(r.index(), 1) {
			m.freed = append(m.freed, r.index())
		}
	}
	clear(m.unfreed[:chunks])
	m.unfreed = m.unfreed[chunks:]
	if len(m.unfreed) == 0 {
		m.unfreed = nil
	}
}
