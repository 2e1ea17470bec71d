package idset

import (
	"slices"
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// block is a sorted list of ranges. Removing from the front is O(1) amortised. Any other change
// shifts the later ranges.
type block struct {
	// ranges[head:] are in ascending order and do not overlap. A range may begin right after the previous one.
	ranges []entry.Range
	head   int
}

func (b *block) empty() bool { return b.head == len(b.ranges) }

func (b *block) list() []entry.Range { return b.ranges[b.head:] }

// start and end return the lowest and the highest id. REQUIRES: b is not empty.
func (b *block) start() entry.MessageID { return b.ranges[b.head].First }
func (b *block) end() entry.MessageID   { return b.ranges[len(b.ranges)-1].Last }

func (b *block) has(id entry.MessageID) bool {
	at := b.search(id)
	return at < len(b.ranges) && b.ranges[at].First <= id
}

// appendCommon appends the ids that are both in r and in the block.
func (b *block) appendCommon(to []entry.Range, r entry.Range) []entry.Range {
	for at := b.search(r.First); at < len(b.ranges) && b.ranges[at].First <= r.Last; at++ {
		have := b.ranges[at]
		to = append(to, entry.Range{First: max(have.First, r.First), Last: min(have.Last, r.Last)})
	}
	return to
}

func (b *block) add(id entry.MessageID) {
	switch at := b.search(id); {
	case at < len(b.ranges) && b.ranges[at].First <= id:
	case at > b.head && b.ranges[at-1].Last+1 == id:
		b.ranges[at-1].Last = id
	default:
		b.ranges = slices.Insert(b.ranges, at, entry.Range{First: id, Last: id})
	}
}

// search returns the index of the first range that ends at or after id.
func (b *block) search(id entry.MessageID) int {
	list := b.list()
	if len(list) == 0 || list[0].Last >= id {
		return b.head
	}
	return b.head + sort.Search(len(list), func(i int) bool { return list[i].Last >= id })
}

func (b *block) remove(r entry.Range) {
	at := b.search(r.First)
	for at < len(b.ranges) && b.ranges[at].First <= r.Last {
		at = b.cut(at, r)
	}
	if b.empty() {
		b.ranges, b.head = b.ranges[:0], 0
	} else if b.head > 256 && b.head > len(b.ranges)/2 {
		b.ranges, b.head = slices.Delete(b.ranges, 0, b.head), 0
	}
}

// cut removes r from ranges[at], which r overlaps. It returns the index of the next range that r may
// overlap.
func (b *block) cut(at int, r entry.Range) int {
	have := b.ranges[at]
	switch {
	case have.First < r.First && have.Last > r.Last:
		b.ranges[at].Last = r.First - 1
		b.ranges = slices.Insert(b.ranges, at+1, entry.Range{First: r.Last + 1, Last: have.Last})
		return at + 2
	case have.First < r.First:
		b.ranges[at].Last = r.First - 1
		return at + 1
	case have.Last > r.Last:
		b.ranges[at].First = r.Last + 1
		return at + 1
	case at == b.head:
		b.head++
		return at + 1
	}
	b.ranges = slices.Delete(b.ranges, at, at+1)
	return at
}
