package log

import (
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// group is the index of one group's entries. Log.mu guards it, except for the fields
// that belong to the writer.
//
// Invariant: group.places has every index in (floor.Index, last]. The floor is the term and index
// of the group's checkpoint. Below the floor, an entry remains only if its body is still needed.
type group struct {
	id     entry.GroupID
	known  bool // the log has data of the group; after Forget, a hard state alone does not count as data
	floor  entry.Position
	last   uint64 // index of the last entry; >= floor.Index
	terms  []termRun
	places index

	// This index holds the entries that Refill wrote for a future checkpoint. Invariant: all of them
	// lie above the floor.
	refilled index

	hard        HardState
	hasHard     bool
	hardSegment uint32 // id of the segment with the newest hard state record, 0 for none

	// This list holds the replacements made by checkpoints, oldest first (see type replacement). Each
	// replacement is kept while a record that it covers may be on disk. The replacement made by Forget
	// is kept forever. Invariant: both replacement.from and replacement.before increase along the list.
	replaced []replacement

	// The writer owns these fields. They correspond to group.last, group.hard and group.hasHard, but
	// also include records that are staged for writing and not yet visible to readers.
	writeLast   uint64
	writeHard   HardState
	writeHas    bool
	commitDirty bool // writeHard.Commit is newer than the commit index in the last record
}

// termRun is a run of entries of one term. It ends before the first entry of the next
// run.
type termRun struct{ first, term uint64 }

// replacement marks old records on disk as no longer part of the group. It covers each record whose
// sequence number is below replacement.before and whose index is at least replacement.from.
//
// A checkpoint that replaces a group's log stores the replacement in the checkpoint file, so that
// one rename applies both. If replacement.from is 0, Forget removed the group. In that case, the
// replacement also covers the records that Refill wrote, and the commit index of hard states.
type replacement struct{ from, before uint64 }

// isReplaced reports whether a replacement covers the record that has the given sequence number and
// holds entry i.
func (g *group) isReplaced(sequence, i uint64) bool {
	for _, r := range g.replaced {
		if sequence < r.before && i >= r.from {
			return true
		}
	}
	return false
}

func newGroup(id entry.GroupID) *group {
	return &group{id: id, places: newIndex(), refilled: newIndex()}
}

// committed returns an index up to which the group's entries are known to be final.
func (g *group) committed() uint64 { return max(g.hard.Commit, g.floor.Index) }

// setTerm records an entry's term. Terms never decrease as the index grows (Raft, section 5.3). But
// during Open, setTerm may be called out of order for entries that compaction has copied.
func (g *group) setTerm(i, term uint64) {
	n := len(g.terms)
	if n > 0 && i > g.terms[n-1].first {
		if g.terms[n-1].term != term {
			g.terms = append(g.terms, termRun{i, term})
		}
		return
	}
	k := sort.Search(n, func(k int) bool { return g.terms[k].first > i }) // The runs in g.terms[:k] begin at or before i.
	switch {
	case k > 0 && g.terms[k-1].term == term:
	case k < n && g.terms[k].term == term:
		g.terms[k].first = i
	default:
		g.terms = append(g.terms, termRun{})
		copy(g.terms[k+1:], g.terms[k:])
		g.terms[k] = termRun{i, term}
	}
}

// term returns the term of entry i. The index i must lie between the floor and the last entry.
func (g *group) term(i uint64) (uint64, bool) {
	if i == g.floor.Index {
		return g.floor.Term, true
	}
	if i < g.floor.Index || i > g.last {
		return 0, false
	}
	k := sort.Search(len(g.terms), func(k int) bool { return g.terms[k].first > i })
	if k == 0 {
		return 0, false
	}
	return g.terms[k-1].term, true
}

// truncateTerms removes the terms of the entries from i on.
func (g *group) truncateTerms(i uint64) {
	n := len(g.terms)
	for n > 0 && g.terms[n-1].first >= i {
		n--
	}
	g.terms = g.terms[:n]
}

// trimTerms removes the runs that end at or below the floor.
func (g *group) trimTerms() {
	k := 0
	for k+1 < len(g.terms) && g.terms[k+1].first <= g.floor.Index+1 {
		k++
	}
	if g.last == g.floor.Index {
		k = len(g.terms)
	}
	if k > 0 {
		g.terms = append(g.terms[:0], g.terms[k:]...)
	}
}

func (g *group) lastPosition() entry.Position {
	term, _ := g.term(g.last)
	return entry.Position{Term: term, Index: g.last}
}
