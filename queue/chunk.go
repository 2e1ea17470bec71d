package queue

import (
	"iter"
	"math"
)

// Chunks come in size classes, numbered from 0. A chunk of class n has room for (minChunk << n) keys.
const (
	minChunk     = 8
	maxChunk     = 256
	chunkClasses = 6
	// poolDepth is the maximum number of spare chunks that a pool keeps for each class.
	poolDepth = 64
)

// chunk is one part of a table: a sorted run of keys with their values.
type chunk[V comparable] struct {
	base uint64   // keys are stored as offsets from base
	keys []uint32 // ascending. Invariant: cap(keys) == cap(vals) == the size of a class
	vals []V      // one value per key; zero if the key was deleted
	live int      // keys not deleted. Invariant: > 0 while in a table
	// The first slot that is live. Invariant: all slots before it are deleted.
	first int
	epoch uint64 // the table's count of snapshots when the chunk was created; any later snapshot shares the chunk
}

func (c *chunk[V]) full() bool          { return len(c.keys) == cap(c.keys) }
func (c *chunk[V]) key(slot int) uint64 { return c.base + uint64(c.keys[slot]) }
func (c *chunk[V]) end() uint64         { return c.key(len(c.keys) - 1) }

// canEncode reports whether a key fits into the chunk as a 32-bit offset from base. The key need not be present.
func (c *chunk[V]) canEncode(key uint64) bool { return key >= c.base && key-c.base <= math.MaxUint32 }

// push appends a key above all others. REQUIRES: !full() and canEncode(key).
func (c *chunk[V]) push(key uint64, v V) {
	c.keys = append(c.keys, uint32(key-c.base))
	c.vals = append(c.vals, v)
	c.live++
}

// pushLive appends the live keys of another chunk to c. These keys must be above all keys of c.
func (c *chunk[V]) pushLive(from *chunk[V]) {
	var zero V
	for slot := from.first; slot < len(from.keys); slot++ {
		if from.vals[slot] != zero {
			c.push(from.key(slot), from.vals[slot])
		}
	}
}

// search returns the first slot, deleted or not, whose key is at least the given key. Keys are usually
// consecutive, so it tries the slot (key - c.base) before a binary search. REQUIRES: key >= c.base.
func (c *chunk[V]) search(key uint64) int {
	offset := key - c.base
	n := len(c.keys)
	hi := n
	if offset < uint64(n) {
		if uint64(c.keys[offset]) == offset {
			return int(offset)
		}
		hi = int(offset) // keys are distinct, so a key's slot is at most its offset
	}
	lo := 0
	for lo < hi {
		mid := int(uint(lo+hi) >> 1)
		if uint64(c.keys[mid]) < offset {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// insert puts a new key in its slot. REQUIRES: canEncode(key), and the chunk has room or an adjacent
// deleted slot.
func (c *chunk[V]) insert(slot int, key uint64, v V) {
	var zero V
	offset := uint32(key - c.base)
	switch {
	// Reuse a deleted slot at this position or just before it. If there is none, shift the later keys up by one.
	case slot < len(c.keys) && c.vals[slot] == zero:
	case slot > 0 && c.vals[slot-1] == zero:
		slot--
	default:
		c.keys, c.vals = append(c.keys, 0), append(c.vals, zero)
		copy(c.keys[slot+1:], c.keys[slot:])
		copy(c.vals[slot+1:], c.vals[slot:])
		if slot <= c.first {
			c.first++
		}
	}
	c.keys[slot], c.vals[slot] = offset, v
	c.live++
	c.first = min(c.first, slot)
}

// rebase lowers c.base. REQUIRES: the last key's offset from the new base still fits in 32 bits.
func (c *chunk[V]) rebase(base uint64) {
	for i := range c.keys {
		c.keys[i] += uint32(c.base - base)
	}
	c.base = base
}

// advanceFirst moves c.first to the first live slot, after deletions.
func (c *chunk[V]) advanceFirst() {
	var zero V
	for c.first < len(c.vals) && c.vals[c.first] == zero {
		c.first++
	}
}

// classOf returns the smallest class with room for n keys.
func classOf(n int) int {
	class := 0
	for minChunk<<class < n {
		class++
	}
	return class
}

// pool keeps spare chunks, so that a steady flow of messages through a queue
// allocates nothing. All tables that share a pool belong to one goroutine.
type pool[V comparable] struct {
	spare [chunkClasses][]*chunk[V]
}

func (p *pool[V]) get(class int, base, epoch uint64) *chunk[V] {
	spare := p.spare[class]
	if n := len(spare); n > 0 {
		c := spare[n-1]
		p.spare[class] = spare[:n-1]
		c.base, c.epoch = base, epoch
		return c
	}
	return &chunk[V]{
		base:  base,
		keys:  make([]uint32, 0, minChunk<<class),
		vals:  make([]V, 0, minChunk<<class),
		epoch: epoch,
	}
}

// put returns a chunk to the pool. REQUIRES: no table or snapshot still uses the chunk.
func (p *pool[V]) put(c *chunk[V]) {
	class := classOf(cap(c.keys))
	if len(p.spare[class]) < poolDepth {
		c.keys, c.vals, c.live, c.first = c.keys[:0], c.vals[:0], 0, 0
		p.spare[class] = append(p.spare[class], c)
	}
}

// pairs yields the keys and values of chunks, in order.
func pairs[V comparable](chunks []*chunk[V]) iter.Seq2[uint64, V] {
	return func(yield func(uint64, V) bool) {
		var zero V
		for _, c := range chunks {
			for slot := c.first; slot < len(c.vals); slot++ {
				if c.vals[slot] != zero && !yield(c.key(slot), c.vals[slot]) {
					return
				}
			}
		}
	}
}
