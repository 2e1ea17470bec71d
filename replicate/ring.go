package replicate

import (
	"sync/atomic"

	"go.etcd.io/raft/v3/raftpb"
)

// entryOverhead is roughly what an entry costs in memory besides its payload: the
// protobuf struct, its three boxed fields and the slot.
const entryOverhead = 160

// leastSlots is the minimum number of slots in a ring.
const leastSlots = 64

// Ring holds a group's newest entries, so that they can be applied and delivered without disk reads.
// A Budget bounds the Ring's bytes, and the Ring drops the oldest entry first. The newest entry is
// about to be applied, so that entry stays until the next one arrives, regardless of its size. Only
// the owner's loop changes the Ring; Get may be called from any goroutine and takes no lock.
type Ring struct {
	budget *Budget
	bytes  atomic.Int64

	// A quiet group's ring may keep only Budget.idleBytes. Periodic calls of Ring.forget shrink it to that size.
	grown         func() // Config.OnRecent: asks the owner to begin those calls when the ring exceeds idleBytes
	aboveIdle     bool   // the ring has exceeded idleBytes, and forget has not yet found it back within that size
	oldBelow      uint64 // the next call of forget may evict the entries below this index
	appendedBytes int64  // the bytes that were appended since the last call of forget

	// slots is replaced when the ring grows. A reader that still has the old slots sees the same entries,
	// because an entry never changes. The old slots may still hold a truncated entry, but such an entry
	// was never committed, so no reader asks for it.
	slots atomic.Pointer[[]atomic.Pointer[raftpb.Entry]]

	// The ring holds all entries of [first, next). Only the owner's loop uses these fields.
	// Invariant: next - first <= len(slots), and len(slots) is a power of two.
	first, next uint64
}

func newRing(budget *Budget, grown func()) *Ring {
	r := &Ring{budget: budget, grown: grown}
	slots := make([]atomic.Pointer[raftpb.Entry], leastSlots)
	r.slots.Store(&slots)
	return r
}

// Get returns the payload of the entry at the given index, or false if the ring does not hold that
// entry. The caller may keep the payload but must not change it.
//
// REQUIRES: the entry at index was applied; unapplied entries may still be replaced.
func (r *Ring) Get(index uint64) ([]byte, bool) {
	if e := r.entry(index); e != nil {
		return e.Data, true
	}
	return nil, false
}

// Bytes returns the size of all entries in the ring, with their overhead.
func (r *Ring) Bytes() int64 { return r.bytes.Load() }

func (r *Ring) entry(index uint64) *raftpb.Entry {
	slots := *r.slots.Load()
	// An entry's slot is its index modulo the number of slots, so the slot may hold an entry with another index.
	e := slots[index&uint64(len(slots)-1)].Load()
	if e == nil || e.GetIndex() != index {
		return nil
	}
	return e
}

// put appends e after the last entry, or replaces all entries from e's index on.
// If e follows a gap, which only happens at the start of a log, e becomes the only entry.
func (r *Ring) put(e *raftpb.Entry) {
	index, before := e.GetIndex(), r.bytes.Load()
	switch {
	case index > r.next || index < r.first:
		r.truncate(r.first)
		r.first, r.next = index, index
	case index < r.next:
		r.truncate(index)
	}
	// Evict the oldest entries until e fits into this ring's share of the budget.
	size, share := entrySize(e), r.budget.share(before)
	for r.first < r.next && r.bytes.Load()+size > share {
		r.drop(r.first)
		r.first++
	}
	r.next = index + 1
	slots := r.grow()
	slots[index&uint64(len(slots)-1)].Store(e)
	r.appendedBytes += size
	held := r.bytes.Add(size)
	r.budget.held.Add(held - before)
	if held > r.budget.idleBytes && !r.aboveIdle {
		r.aboveIdle, r.oldBelow = true, r.next
		r.budget.rings.Add(1)
		r.grown()
	}
}

// forget evicts old entries that have been applied, until only Budget.idleBytes bytes remain. An
// entry is old if it was already in the ring at the previous call. Nothing is evicted if the group is busy, which
// means that it has appended more than 1/busyShare of one ring's limit (Budget.each) since that call. The result
// says whether the ring is still larger than Budget.idleBytes.
func (r *Ring) forget(applied uint64) (more bool) {
	before, busy := r.bytes.Load(), r.appendedBytes > r.budget.each/busyShare
	for !busy && r.first < min(r.oldBelow, r.next, applied+1) && r.bytes.Load() > r.budget.idleBytes {
		r.drop(r.first)
		r.first++
	}
	r.oldBelow, r.appendedBytes = r.next, 0
	r.shrink()
	held := r.bytes.Load()
	r.budget.held.Add(held - before)
	if r.aboveIdle && held <= r.budget.idleBytes {
		r.aboveIdle = false
		r.budget.rings.Add(-1)
	}
	return r.aboveIdle
}

// dropWhile evicts the oldest entries while they are unneeded, and at least "keep" bytes remain without them.
func (r *Ring) dropWhile(keep int64, isUnneeded func(index uint64) bool) {
	for r.first < r.next {
		size := entrySize(r.entry(r.first))
		if r.bytes.Load()-size < keep || !isUnneeded(r.first) {
			return
		}
		r.drop(r.first)
		r.first++
		r.budget.held.Add(-size)
	}
}

// Release drops all entries. The ring's owner calls Release when the owner stops.
func (r *Ring) Release() {
	r.oldBelow, r.appendedBytes = r.next, 0
	for r.first < r.next {
		r.budget.held.Add(-entrySize(r.entry(r.first)))
		r.drop(r.first)
		r.first++
	}
	// Nothing is left to evict. This call shrinks the slots, and takes the ring out of Budget.rings, the count of
	// the rings above the idle size.
	r.forget(r.next)
}

// clear drops all entries when a snapshot replaces the log.
func (r *Ring) clear() {
	before := r.bytes.Load()
	r.truncate(r.first)
	r.budget.held.Add(r.bytes.Load() - before)
}

// truncate drops the entries from an index on. As with drop, the caller must update Budget.held, the bytes of all
// rings.
func (r *Ring) truncate(from uint64) {
	for r.next > from {
		r.next--
		r.drop(r.next)
	}
}

func (r *Ring) drop(index uint64) {
	e := r.entry(index)
	if e == nil {
		return
	}
	slots := *r.slots.Load()
	slots[index&uint64(len(slots)-1)].Store(nil)
	r.bytes.Add(-entrySize(e))
}

// grow doubles the number of slots until [first, next) fits. Resizing takes O(entries) time, but is rare.
func (r *Ring) grow() []atomic.Pointer[raftpb.Entry] {
	old := *r.slots.Load()
	if r.next-r.first <= uint64(len(old)) {
		return old
	}
	return r.resize(2 * len(old))
}

// shrink keeps halving the number of slots while at least three quarters of the slots are free.
func (r *Ring) shrink() {
	was := len(*r.slots.Load())
	size := was
	for size > leastSlots && r.next-r.first <= uint64(size/4) {
		size /= 2
	}
	if size < was {
		r.resize(size)
	}
}

func (r *Ring) resize(size int) []atomic.Pointer[raftpb.Entry] {
	slots := make([]atomic.Pointer[raftpb.Entry], size)
	for i := r.first; i < r.next; i++ {
		if e := r.entry(i); e != nil {
			slots[i&uint64(size-1)].Store(e)
		}
	}
	r.slots.Store(&slots)
	return slots
}

func entrySize(e *raftpb.Entry) int64 { return int64(len(e.GetData())) + entryOverhead }
