// Package idset implements sets of message ids.
//
// A gateway and a group's leader both track which messages each channel holds from each queue. A
// channel receives and acks ids mostly in ascending order, so a few ranges cover them all.
package idset

import (
	"slices"
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// maxBlock limits how many ranges must be shifted when an id is added or removed out of order.
const maxBlock = 128

// Set is a set of ids of one queue's messages, stored as ranges in a list of blocks. The zero value is
// empty. Adding at the end and removing from the front are O(1) amortised. Any other change searches
// in O(log ranges) and shifts at most maxBlock ranges. Adding or removing a block shifts the list of
// blocks.
//
// As long as ids are added and removed in order, a set stays a single block of any size. Set does
// not use bitmaps: they would need memory for each id of a long range, and messages of different
// priorities have ids that lie far apart.
type Set struct {
	// Invariants: the blocks are in ascending order, and no block in s.earlier is empty.
	earlier []block
	last    block
}

// Empty reports whether the set has no id.
func (s *Set) Empty() bool { return s.last.empty() && len(s.earlier) == 0 }

// Exceeds reports whether the set has more than n ids. It looks at no more than n+1 ranges.
func (s *Set) Exceeds(n uint64) bool {
	var count uint64
	for i := 0; i <= len(s.earlier) && count <= n; i++ {
		for _, r := range s.block(i).list() {
			if count += r.Len(); count > n {
				break
			}
		}
	}
	return count > n
}

// Ranges returns the ids, ascending. The slice is valid until the set changes. O(ranges).
func (s *Set) Ranges() []entry.Range {
	if len(s.earlier) == 0 {
		return s.last.list()
	}
	var all []entry.Range
	for i := range len(s.earlier) + 1 {
		all = append(all, s.block(i).list()...)
	}
	return all
}

// Has reports whether the set has an id.
func (s *Set) Has(id entry.MessageID) bool { return s.block(s.search(id)).has(id) }

// Intersect returns the ids that are both in the given ranges and in the set.
func (s *Set) Intersect(ranges []entry.Range) (in []entry.Range) {
	for _, r := range ranges {
		for i, last := s.search(r.First), s.search(r.Last); i <= last; i++ {
			in = s.block(i).appendCommon(in, r)
		}
	}
	return in
}

// Add adds an id.
func (s *Set) Add(id entry.MessageID) {
	switch b := &s.last; {
	case s.Empty() || (!b.empty() && b.end()+1 < id):
		s.AddWhole(entry.Range{First: id, Last: id})
	case !b.empty() && b.end()+1 == id:
		b.ranges[len(b.ranges)-1].Last = id
	default: // The message was redelivered, or has a higher priority than others.
		s.insert(id)
	}
}

// insert adds an id out of order, to the block that covers id-1. With this choice of block, the
// resulting ranges don't depend on the block boundaries. That matters because checkpoints contain
// the ranges.
func (s *Set) insert(id entry.MessageID) {
	if len(s.earlier) == 0 || !s.Has(id) { // The id may already be there, at the start of the next block.
		s.block(s.smallBlock(max(id, 1) - 1)).add(id)
	}
}

// AddRange adds the ids of a range. O(ids).
func (s *Set) AddRange(r entry.Range) {
	for id := r.First; id <= r.Last; id++ {
		s.Add(id)
	}
}

// AddWhole appends a range. REQUIRES: r lies after all ids in the set.
func (s *Set) AddWhole(r entry.Range) { s.last.ranges = append(s.last.ranges, r) }

// Remove removes the ids of r from the set. It ignores absent ids.
func (s *Set) Remove(r entry.Range) {
	if b := &s.last; len(s.earlier) == 0 && !b.empty() && r.First <= b.start() { // Removal from the front.
		switch first := &b.ranges[b.head]; {
		case r.Last < first.Last:
			first.First = max(first.First, r.Last+1)
		case r.Last >= b.end():
			b.ranges, b.head = b.ranges[:0], 0
		default:
			b.remove(r)
		}
		return
	}
	for i := s.smallBlock(r.First); i < len(s.earlier); {
		b := &s.earlier[i]
		end := b.end()
		b.remove(r)
		if b.empty() {
			s.earlier = slices.Delete(s.earlier, i, i+1)
		} else {
			i++
		}
		if end >= r.Last {
			return
		}
	}
	s.last.remove(r)
}

// RemoveAll removes the ids of all ranges.
func (s *Set) RemoveAll(ranges []entry.Range) {
	for _, r := range ranges {
		s.Remove(r)
	}
}

// Clone returns a copy.
func (s *Set) Clone() Set { return Set{last: block{ranges: slices.Clone(s.Ranges())}} }

// block returns a block by its index. The last one has the index len(s.earlier).
func (s *Set) block(i int) *block {
	if i < len(s.earlier) {
		return &s.earlier[i]
	}
	return &s.last
}

// search returns the index of the first block that ends at or after id. If there is no such block, it
// returns the index of the last block.
func (s *Set) search(id entry.MessageID) int {
	return sort.Search(len(s.earlier), func(i int) bool { return s.earlier[i].end() >= id })
}

// smallBlock is like search, but ensures that the block found has at most maxBlock ranges. It splits
// a larger block in halves as often as necessary.
func (s *Set) smallBlock(id entry.MessageID) int {
	for {
		i := s.search(id)
		b := s.block(i)
		list := b.list()
		if len(list) <= maxBlock {
			return i
		}
		half := len(list) / 2
		*b = block{ranges: slices.Clone(list[half:])}
		s.earlier = slices.Insert(s.earlier, i, block{ranges: slices.Clone(list[:half])})
	}
}
