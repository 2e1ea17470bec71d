package log

import (
	"cmp"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// catalog is the log's index in memory: the segments, and the place (segment and offset) of each
// group's entries. It does no I/O and is not safe for concurrent use: once the log is open, Log.mu
// guards it.
type catalog struct {
	dir      string // holds the segments
	groups   map[entry.GroupID]*group
	segments []*segment // oldest first; ids are consecutive
	disk     int64      // bytes of all segments
	live     int64      // bytes of records that compaction keeps
	entries  int64
	// front is the sequence number at which the log begins. The segments before that number are dropped.
	// The value comes from the newest record whose kind is kindFront.
	front uint64
}

func newCatalog(dir string) *catalog {
	return &catalog{dir: dir, groups: make(map[entry.GroupID]*group), front: 1}
}

func (c *catalog) group(id entry.GroupID) *group {
	g := c.groups[id]
	if g == nil {
		g = newGroup(id)
		c.groups[id] = g
	}
	return g
}

// known returns the group with the given id, or nil if the log has no data for it.
func (c *catalog) known(id entry.GroupID) *group {
	if g := c.groups[id]; g != nil && g.known {
		return g
	}
	return nil
}

// addSegment adds an empty segment after the newest.
func (c *catalog) addSegment(first uint64) *segment {
	id := uint32(1)
	if n := len(c.segments); n > 0 {
		id = c.segments[n-1].id + 1
	}
	s := newSegment(c.dir, id, first)
	c.segments = append(c.segments, s)
	return s
}

func (c *catalog) tail() *segment { return c.segments[len(c.segments)-1] }

// segment returns the segment with the given id, or nil if it was dropped.
func (c *catalog) segment(id uint32) *segment {
	if k := int64(id) - int64(c.segments[0].id); k >= 0 && k < int64(len(c.segments)) {
		return c.segments[k]
	}
	return nil
}

// grow adds the size of a record to the newest segment, and returns the record's sequence number.
func (c *catalog) grow(r record) (sequence uint64) {
	s := c.tail()
	s.count++
	s.size += framed(r.size)
	c.disk += framed(r.size)
	return s.first + s.count - 1
}

// apply adds a record to the end of the newest segment and updates the catalog according to the
// record's kind.
func (c *catalog) apply(r record) {
	sequence, s := c.grow(r), c.tail()
	switch r.kind {
	case kindEntry, kindRewritten:
		g := c.group(r.group)
		if g.isReplaced(sequence, r.index) {
			return
		}
		g.known = true
		if r.kind == kindEntry {
			// A new entry discards the group's entries that have the same or a higher index. This applies only
			// above the floor (the position of the group's checkpoint). At or below the floor, the new entry
			// replaces only the entry with the same index. The later entries up to the floor need not be
			// discarded: for each of them, a newer record follows in the log and replaces it.
			c.discard(g, max(r.index, g.floor.Index+1))
		}
		c.place(g, r, s)
	case kindRefill:
		// A refilled entry (see Log.Refill) comes from another broker and is committed. So only Log.Forget
		// discards such an entry. The entry is kept even if a checkpoint replaces the group's log.
		g := c.group(r.group)
		switch {
		case sequence < forgottenBefore(g.replaced):
		case r.index <= g.floor.Index:
			c.put(&g.places, r, s)
		default:
			c.put(&g.refilled, r, s)
		}
	case kindHardState:
		g := c.group(r.group)
		g.hasHard, g.hardSegment = true, s.id
		g.hard = HardState{Term: r.term, Vote: r.vote, Commit: r.index}
		forgotten := forgottenBefore(g.replaced)
		g.known = g.known || forgotten == 0 // After Log.Forget, a group keeps its term and vote, but still counts as having no data.
		if sequence < forgotten {
			g.hard.Commit = 0
		}
	case kindFront:
		c.front = max(c.front, r.index)
	case kindSynced, kindVoid:
	}
}

// isAt reports whether entry i of a group is stored at the given place.
func (c *catalog) isAt(id entry.GroupID, i uint64, at place) bool {
	return c.rewriteKind(id, i, at) != 0
}

// rewriteKind returns the record kind that compaction must use to copy entry i of a group from the given
// place, or 0 if the entry is not there.
func (c *catalog) rewriteKind(id entry.GroupID, i uint64, from place) kind {
	g := c.groups[id]
	if g == nil {
		return 0
	}
	if p := g.places.find(i); p != nil && p.same(from) {
		return kindRewritten
	}
	if p := g.refilled.find(i); p != nil && p.same(from) {
		return kindRefill
	}
	return 0
}

// place records that an entry is stored as record r in segment s. The entry is one of the group's own
// entries, not a refilled one.
func (c *catalog) place(g *group, r record, s *segment) {
	c.put(&g.places, r, s)
	if r.index > g.floor.Index {
		g.last = max(g.last, r.index)
		g.setTerm(r.index, r.term)
	}
}

// put records in the index x that an entry is stored as record r in segment s.
func (c *catalog) put(x *index, r record, s *segment) {
	p := place{segment: s.id, offset: uint32(r.offset), size: uint32(r.size)}
	if old := x.find(r.index); old != nil {
		c.forgetBytes(*old)
		p.released = old.released
		*old = p
	} else {
		x.put(r.index, p)
		c.entries++
	}
	s.live += framed(r.size)
	c.live += framed(r.size)
}

// discard removes all entries of g from index i on. O(entries removed). REQUIRES: i is
// above the floor.
func (c *catalog) discard(g *group, i uint64) {
	for k := i; k <= g.last; k++ {
		c.removeEntry(&g.places, k)
	}
	if i <= g.last {
		g.last = i - 1
		g.truncateTerms(i)
	}
}

// removeEntry removes an entry from x, if it is there.
func (c *catalog) removeEntry(x *index, i uint64) {
	if p := x.find(i); p != nil {
		c.forgetBytes(*p)
		x.remove(i)
		c.entries--
	}
}

func (c *catalog) forgetBytes(p place) {
	n := framed(int64(p.size))
	c.live -= n
	if s := c.segment(p.segment); s != nil {
		s.live -= n
	}
}

// release marks an entry's body as no longer needed. If the entry is at or below the floor, it is
// removed at once. Otherwise it is removed when the floor reaches it.
func (c *catalog) release(g *group, i uint64) {
	if i <= g.floor.Index {
		c.removeEntry(&g.places, i)
	} else if p := g.places.find(i); p != nil {
		p.released = true
	}
}

// raiseFloor raises the floor to the given position and removes the released entries below it.
// The cost is O(entries that the floor passes). REQUIRES: the position is not below the floor.
func (c *catalog) raiseFloor(g *group, at entry.Position) {
	for i := g.floor.Index + 1; i <= min(at.Index, g.last); i++ {
		if p := g.places.find(i); p != nil && p.released {
			c.removeEntry(&g.places, i)
		}
	}
	g.known = true
	g.floor = at
	g.last = max(g.last, at.Index)
	g.trimTerms()
}

// due reports whether the oldest segment should be compacted. Compaction must keep c.disk at or
// below 2 × c.live + slack, so it begins before c.disk reaches that size.
func (c *catalog) due(slack int64) bool {
	if len(c.segments) < 2 {
		return false
	}
	if c.segments[0].live == 0 {
		return c.disk > c.live+slack/2 // Nothing needs copying, so compaction is cheap.
	}
	return c.disk > c.live+c.live*3/4+slack*3/4
}

// dropFront removes the oldest segment. REQUIRES: the segment has no live entry and is not the
// newest.
func (c *catalog) dropFront() {
	c.disk -= c.segments[0].size
	c.segments[0] = nil
	c.segments = c.segments[1:]
}

// sorted returns all groups, known or not, in ascending order.
func (c *catalog) sorted() []*group {
	return slices.SortedFunc(maps.Values(c.groups), func(a, b *group) int { return cmp.Compare(a.id, b.id) })
}
