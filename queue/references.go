package queue

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// An entry holds the messages of many queues, so one waiting message can keep many consumed ones on disk. This file
// finds the messages of an entry that are still in a queue, so that the log can thin the entry, that is, rewrite it
// without the others. Each queue that holds a message counts as one reference to the message's entry.
//
// Updating a list of each entry's remaining messages at every ack would slow acks down. So the machine only counts the
// references. Another goroutine reads a snapshot, and examines only the entries whose counts have changed since its
// previous pass.

// maxCollected bounds the references that are collected in one pass over the messages. Each takes 16 bytes.
const maxCollected = 1 << 19

// References is a snapshot of where a group's messages lie. Another goroutine than the machine's may read it.
type References struct {
	counts  tableImage[uint32] // the number of references to each entry, by its index
	ready   []*chunk[record]   // all messages that are not delayed, including the unacked ones
	delayed []*chunk[delayedRecord]
}

// Examined records a finished pass over References.Changed: the highest index that the pass covered, and how many
// messages each entry had then. The zero value stands for no earlier pass.
type Examined struct {
	counts tableImage[uint32]
	upto   uint64
}

// References takes a snapshot of where the messages lie. It costs O(queues + messages/256). A large purge lowers
// the entries' counts of messages only gradually (see Machine.Free), so References first finishes that work.
func (m *Machine) References() *References {
	m.entries.freeAll()
	r := &References{counts: imageOf(&m.entries.counts)}
	for _, q := range m.queues.byID {
		r.ready = append(r.ready, imageOf(&q.messages).chunks...)
		if q.delayed != nil {
			r.delayed = append(r.delayed, imageOf(&q.delayed.messages).chunks...)
		}
	}
	for _, c := range m.copies.held.byID {
		r.ready = append(r.ready, imageOf(&c.messages).chunks...)
	}
	return r
}

// Weight estimates the bytes of a checkpoint: about 8 for each message of each queue, and 100 for each queue. O(1).
func (m *Machine) Weight() int64 {
	return 8*int64(m.entries.references) + 100*int64(len(m.queues.byID))
}

// RemovedBytes returns the size of all messages that have left since the machine was made or restored.
func (m *Machine) RemovedBytes() uint64 { return m.entries.removedBytes }

// NeedsEntryUpTo reports whether a message lies in an entry with at most the given index.
func (m *Machine) NeedsEntryUpTo(index uint64) bool {
	first, _, ok := m.entries.counts.next(0)
	return ok && first <= index
}

// Examined returns the record of a complete pass over Changed.
func (r *References) Examined(upto uint64) Examined { return Examined{r.counts, upto} }

// Changed yields the remaining messages of each entry up to the index "upto". It skips the entries that the earlier
// pass "since" has covered, if no message has left them since then. Entries and offsets ascend. A message of
// several queues appears once.
func (r *References) Changed(since Examined, upto uint64) iter.Seq[[]entry.Ref] {
	return func(yield func([]entry.Ref) bool) {
		// Each call of collect reads all messages. So gather entries until they have maxCollected references
		// together.
		wanted, total := map[uint64][]entry.Ref{}, 0
		for index, count := range pairs(r.counts.chunks) {
			if index > upto {
				break
			}
			if before, _ := since.counts.find(index); before == count && index <= since.upto {
				continue
			}
			wanted[index] = make([]entry.Ref, 0, count)
			total += int(count) + 4 // An element of the map takes about as much as four references.
			if total < maxCollected {
				continue
			}
			if !r.collect(wanted, yield) {
				return
			}
			clear(wanted)
			total = 0
		}
		r.collect(wanted, yield)
	}
}

// Of returns the remaining messages of one entry, as Changed does. O(messages).
func (r *References) Of(index uint64) (refs []entry.Ref) {
	if count, found := r.counts.find(index); found {
		r.collect(map[uint64][]entry.Ref{index: make([]entry.Ref, 0, count)}, func(all []entry.Ref) bool {
			refs = all
			return true
		})
	}
	return refs
}

// collect fills the lists of the wanted entries, and yields them. It returns false if yield does.
func (r *References) collect(wanted map[uint64][]entry.Ref, yield func([]entry.Ref) bool) bool {
	if len(wanted) == 0 {
		return true
	}
	indexes := slices.Sorted(maps.Keys(wanted))
	first, last := indexes[0], indexes[len(indexes)-1]
	add := func(one record) {
		if index := one.index(); first <= index && index <= last && wanted[index] != nil {
			wanted[index] = append(wanted[index], one.message(0).Ref) // A Ref doesn't depend on the message's id.
		}
	}
	for _, one := range pairs(r.ready) {
		add(one)
	}
	for _, one := range pairs(r.delayed) {
		add(one.record)
	}
	for _, index := range indexes {
		refs := wanted[index]
		// If the list lacked a reference, the caller would remove from the entry a message that is still in a queue.
		if count, _ := r.counts.find(index); int(count) != len(refs) {
			panic(fmt.Sprintf("queue: entry %d has %d references, but %d were found", index, count, len(refs)))
		}
		slices.SortFunc(refs, func(a, b entry.Ref) int { return cmp.Compare(a.Offset, b.Offset) })
		if !yield(slices.Compact(refs)) {
			return false
		}
	}
	return true
}

// ThinPayload returns a copy of an entry's payload that holds only the given messages. The payload may have been
// thinned before. The copy keeps a short head with the batch's first session, so that FirstSession can still tell
// which session submitted the entry.
func ThinPayload(payload []byte, keep []entry.Ref) ([]byte, error) {
	head := payload
	if entry.IsThin(payload) {
		d, err := entry.DirectoryOf(payload)
		if err != nil {
			return nil, err
		}
		head = d.Head
	}
	return entry.Thin(payload, ShortHead(head), keep)
}

// ShortHead returns the head of a thin payload, given the first bytes of its batch. It is a batch that is cut off after
// its first session. Its time is not needed, and is 0.
func ShortHead(batch []byte) []byte {
	return binary.LittleEndian.AppendUint64(AppendBatch(nil, 0), uint64(FirstSession(batch)))
}
