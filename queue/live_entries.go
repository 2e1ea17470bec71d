package queue

import "fmt"

// liveEntries owns the reference count and the time of each log entry that still holds a message. A message's body stays
// in the entry that has enqueued it, so the log may drop an entry only once its count is 0. The times give the messages
// their ages and their expiry: see age.go and expiry.go.
type liveEntries struct {
	current *currentEntry

	counts table[uint32] // the number of messages in each entry, by the entry's index
	times  table[int64]  // batch times, by the entry's index; entries within a second may share the first one's

	// The entry that is being applied gets into the two tables only in endEntry. Until then, these fields describe
	// it.
	currentCount uint32
	needsTime    bool // it needs its exact time, because it has messages that expire by a queue's TTL

	// These fields are not part of the replicated state.
	references   uint64           // the sum of the table "counts"
	removedBytes uint64           // the total size of the messages that have left
	unfreed      []*chunk[record] // removed messages that the table "counts" still includes: see bulk_removal.go
	freed        []uint64         // entries that lost their last reference from "unfreed"; Machine.Free returns them
}

func newLiveEntries(current *currentEntry, pools *tablePools) liveEntries {
	return liveEntries{current: current, counts: table[uint32]{pool: &pools.counts}, times: table[int64]{pool: &pools.times}}
}

func (es *liveEntries) beginEntry() { es.currentCount, es.needsTime = 0, false }

// retainCurrent adds one reference to the current entry.
func (es *liveEntries) retainCurrent() { es.currentCount++ }

// endEntry records the current entry, or adds it to fx.Released if it holds no message.
func (es *liveEntries) endEntry(fx *Effects) {
	if es.currentCount > 0 {
		es.counts.put(es.current.index, es.currentCount)
		es.references += uint64(es.currentCount)
		es.noteTime()
	} else {
		fx.Released = append(fx.Released, es.current.index)
	}
}

// retain adds n references to an entry.
func (es *liveEntries) retain(index uint64, n uint32) {
	es.references += uint64(n)
	if p := es.counts.ref(index); p != nil {
		*p += n
	} else {
		es.counts.put(index, n)
	}
}

// release drops n references to an entry. If no reference is left, it adds the entry to fx.Released.
func (es *liveEntries) release(index uint64, n uint32, fx *Effects) {
	if index == es.current.index {
		es.currentCount -= n
	} else if es.releaseApplied(index, n) {
		fx.Released = append(fx.Released, index)
	}
}

// releaseApplied drops n references to an entry that is completely applied, and reports whether none is left.
func (es *liveEntries) releaseApplied(index uint64, n uint32) bool {
	es.references -= uint64(n)
	p := es.counts.ref(index)
	if p == nil || *p < n {
		panic(fmt.Sprintf("queue: entry %d released %d times too often", index, n))
	}
	if *p > n {
		*p -= n
		return false
	}
	es.counts.delete(index)
	es.forgetTime(index)
	return true
}

// removeMessages removes the records first…last from a queue, and releases their entries. Adjacent messages usually
// share an entry, so its count is updated once for each run of such messages.
func (es *liveEntries) removeMessages(q *queueState, first, last uint64, fx *Effects) {
	var index uint64
	var run uint32
	q.messages.deleteRange(first, last, func(_ uint64, r record) {
		if r.index() != index {
			if run > 0 {
				es.release(index, run, fx)
			}
			index, run = r.index(), 0
		}
		run++
		q.bytes -= uint64(r.size)
		es.removedBytes += uint64(r.size)
	})
	if run > 0 {
		es.release(index, run, fx)
	}
}
