package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Removing millions of messages one by one would stall the group. So a large purge or deletion has two steps:
//
//  1. Applying the op takes whole chunks, of up to 256 messages each, out of the queue. Those messages are gone.
//  2. Later calls of Free release the log entries of those messages, a few chunks at a time.
//
// Replicas take step 2 at different times. In the machine's state, that affects only the ages of messages. Entries
// that are less than a second apart may share a timestamp, and a released entry passes its timestamp on to the next
// one (see age.go). So a message's age may differ between replicas by a second.

const (
	// bulkChunks is the least number of chunks that a table needs for these steps. A smaller table loses its
	// messages one by one, while the op is applied.
	bulkChunks = 64
	// freeChunks is how many chunks one call of Free handles.
	freeChunks = 32
)

// removeInBulk is step 1. If the queue is long, it removes the chunks that lie entirely within the ranges, and keeps
// them in es.unfreed for step 2. The caller removes the other messages of the ranges.
func (es *liveEntries) removeInBulk(q *queueState, ranges []entry.Range) {
	extracted := q.messages.extract(ranges)
	bytes := sumOfExtracted(extracted, &q.messages, q.bytes, func(r record) uint64 { return uint64(r.size) })
	q.bytes -= bytes
	es.removedBytes += bytes
	es.unfreed = append(es.unfreed, extracted...)
	// The queue's other tables lose their chunks too.
	bodySize := func(stored uint32) uint64 { return uint64(stored - 1) } // A table can't store 0, so it has the size plus 1.
	extractedSizes := q.bodySizes.extract(ranges)
	q.bodyBytes -= sumOfExtracted(extractedSizes, q.bodySizes, q.bodyBytes, bodySize)
	q.expirations.extract(ranges)
	q.orderKeys.extract(ranges)
}

// extract removes and returns the chunks that lie entirely within one of the ascending ranges. t may be nil. O(chunks).
func (t *table[V]) extract(ranges []entry.Range) (extracted []*chunk[V]) {
	if t == nil || len(t.chunks) < bulkChunks {
		return nil
	}
	var kept []*chunk[V]
	for _, c := range t.chunks {
		for len(ranges) > 0 && uint64(ranges[0].Last) < c.end() {
			ranges = ranges[1:]
		}
		if len(ranges) > 0 && uint64(ranges[0].First) <= c.base {
			extracted = append(extracted, c)
			t.live -= c.live
		} else {
			kept = append(kept, c)
		}
	}
	// t.recent caches positions in t.chunks, which are no longer valid.
	t.chunks, t.recent = kept, [2]int{}
	return extracted
}

// sumOfExtracted adds up of(v) for all values in the chunks that were extracted from a table. The argument "rest"
// is the remaining table, and "whole" is the sum before the extraction. If fewer chunks remain than were extracted,
// it is faster to add up the remaining chunks, and to subtract their sum from "whole".
func sumOfExtracted[V comparable](extracted []*chunk[V], rest *table[V], whole uint64, of func(V) uint64) uint64 {
	sum := func(chunks []*chunk[V]) (sum uint64) {
		for _, v := range pairs(chunks) {
			sum += of(v)
		}
		return sum
	}
	if len(extracted) == 0 || len(extracted) < len(rest.chunks) {
		return sum(extracted)
	}
	return whole - sum(rest.chunks)
}

// IsFreeing reports whether Free has work.
func (m *Machine) IsFreeing() bool { return len(m.entries.unfreed)+len(m.entries.freed) > 0 }

// Free does a bounded part of step 2. It returns the indexes of the log entries that no message needs any more.
func (m *Machine) Free() (released []uint64) {
	m.entries.free(min(len(m.entries.unfreed), freeChunks))
	released, m.entries.freed = m.entries.freed, nil
	return released
}

// freeAll completes step 2. It must precede a snapshot, because the log entries' reference counts and timestamps in
// a snapshot must match the messages that remain.
func (es *liveEntries) freeAll() { es.free(len(es.unfreed)) }

// free does step 2 for the given number of chunks.
func (es *liveEntries) free(chunks int) {
	for _, r := range pairs(es.unfreed[:chunks]) {
		// Each message is one reference to its log entry. The call returns true if it has dropped the last one.
		if es.releaseApplied(r.index(), 1) {
			es.freed = append(es.freed, r.index())
		}
	}
	clear(es.unfreed[:chunks])
	es.unfreed = es.unfreed[chunks:]
	if len(es.unfreed) == 0 {
		es.unfreed = nil
	}
}
