package log

import (
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A mirror that is new or far behind uses Refill to store the bodies that a snapshot refers to: the
// live entries at or below the snapshot's position.
//
//	broker that has the entries    broker that lacks them
//	LiveEntries lists them,
//	ReadEntry reads them  ───────▶ Refill writes them, in any number of calls
//	                               Checkpoint installs state and entries atomically
//
// Until that Checkpoint, a refilled entry does not belong to the group. Such an entry is stored as a
// separate kind of record, for two reasons. First, Bounds and Open must not see a log with gaps.
// Second, the group's own entries at the same indexes must stay, since the mirror may have
// acknowledged them to a leader.
//
// If a crash or the loss of the leader interrupts a transfer, the refilled entries stay. They
// survive reopening and compaction. The next transfer skips them, because a committed entry is the
// same on every broker. If the group's own log reaches their indexes first, the refilled entries are
// removed when the floor (the position of the group's checkpoint) passes them.

// Refill writes live entries at or below the position of a future checkpoint, in any order. The
// entries must be committed. Refill skips an entry that is already refilled. It also skips an entry
// that the group already has, if the entry is at or below the group's commit index. It does write
// entries above the commit index, since Checkpoint discards the group's own entries there. Entries
// at or below the current floor join the group immediately.
//
// Like Append, Refill goes through the writer, with the same group commit and limits. Payloads must
// not change until the callback is called. If the log has stopped, the callback gets the error that
// stopped the log. If an entry can't be encoded, the callback gets errInvalidAppend before Refill
// returns.
//
// Log.Read can return a refilled entry, unless the group has its own entry at that index. Once a
// Checkpoint has passed the refilled entries, they stay live until Release or ReleaseExcept frees them.
func (l *Log) Refill(id entry.GroupID, entries []Entry, done func(error)) {
	var err error
	for k := range entries {
		err = errors.Join(err, checkEntry(id, &entries[k]))
	}
	if err == nil && !l.queue.push(Append{Group: id, Entries: entries, Done: done}, true) {
		err = ErrClosed
	}
	if err != nil && done != nil {
		done(err)
	}
}

// LiveEntries calls fn with the index of each of the group's entries that has a body and is not
// released, in ascending order, until fn returns false. The given range excludes its lower bound and
// includes its upper bound. An entry that is released meanwhile may or may not be included. fn is
// called without a lock. The cost is linear in the number of entries up to the end of the range.
func (l *Log) LiveEntries(id entry.GroupID, after, upto uint64, fn func(index uint64) bool) {
	l.mu.RLock()
	var chunks []uint64
	if g := l.mu.known(id); g != nil {
		for n := range g.places.chunks {
			if n >= after/chunkEntries && n <= upto/chunkEntries {
				chunks = append(chunks, n)
			}
		}
	}
	l.mu.RUnlock()
	slices.Sort(chunks)
	live := make([]uint64, 0, chunkEntries)
	for _, n := range chunks {
		live = l.liveWithin(live[:0], id, n, after, upto)
		for _, i := range live {
			if !fn(i) {
				return
			}
		}
	}
}

// LiveBytes returns the size of the records that LiveEntries lists above the given index.
func (l *Log) LiveBytes(id entry.GroupID, after uint64) (bytes int64) {
	l.LiveEntries(id, after, math.MaxUint64, func(index uint64) bool {
		l.mu.RLock()
		defer l.mu.RUnlock()
		if at, err := l.locateLocked(id, index); err == nil {
			bytes += int64(at.size)
		}
		return true
	})
	return bytes
}

func (l *Log) liveWithin(dst []uint64, id entry.GroupID, chunk, after, upto uint64) []uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.known(id)
	if g == nil {
		return dst // The group was forgotten meanwhile.
	}
	held := g.places.within(dst, chunk, after, upto)
	return slices.DeleteFunc(held, func(i uint64) bool { return g.places.find(i).released })
}

// stageRefill encodes the entries that the group needs.
func (w *writer) stageRefill(a *Append) {
	w.group(a.Group)
	for k := range a.Entries {
		if e := &a.Entries[k]; w.needsRefill(a.Group, e.Index) {
			w.stageEntry(kindRefill, a.Group, e)
		}
	}
	if w.log.options.Fsync == Always {
		w.mustSync = true
	}
}

func (w *writer) needsRefill(id entry.GroupID, i uint64) bool {
	w.log.mu.RLock()
	defer w.log.mu.RUnlock()
	return w.log.mu.needsRefill(w.log.mu.groups[id], i)
}

// needsRefill reports whether g would lack entry i after a checkpoint at a higher index.
func (c *catalog) needsRefill(g *group, i uint64) bool {
	if g.refilled.find(i) != nil {
		return false
	}
	p := g.places.find(i)
	return p == nil || p.released || i > g.committed()
}

// advanceFloor raises the floor to a checkpoint that continues the group's log. Refilled entries
// below the new floor are removed, because the group has its own entries at those indexes.
func (c *catalog) advanceFloor(g *group, at entry.Position, replaced []replacement) {
	g.replaced = replaced
	c.raiseFloor(g, at)
	for n := range g.refilled.chunks {
		for _, i := range g.refilled.within(nil, n, 0, at.Index) {
			c.removeEntry(&g.refilled, i)
		}
	}
}

// replaceLog replaces the group's log with a checkpoint, and adds the refilled entries below the
// checkpoint to the group. The last of the given replacements belongs to this checkpoint.
func (c *catalog) replaceLog(g *group, at entry.Position, replaced []replacement) {
	from := replaced[len(replaced)-1].from
	for i := from; i <= g.last; i++ {
		c.removeEntry(&g.places, i)
	}
	g.last = max(g.floor.Index, min(g.last, from-1))
	g.replaced = replaced
	c.raiseFloor(g, at)
	for n, refilled := range g.refilled.chunks {
		// Most chunks are adopted whole, so that readers are blocked only briefly.
		if g.places.chunks[n] == nil && n < at.Index/chunkEntries {
			g.places.chunks[n] = refilled
			delete(g.refilled.chunks, n)
			continue
		}
		for _, i := range g.refilled.within(nil, n, 0, at.Index) {
			if g.places.find(i) != nil {
				c.removeEntry(&g.refilled, i)
				continue
			}
			g.places.put(i, *g.refilled.find(i))
			g.refilled.remove(i)
		}
	}
}

// LastRefilled returns the highest index among the refilled entries that wait for a checkpoint, or 0.
func (l *Log) LastRefilled(id entry.GroupID) uint64 {
	l.mu.RLock()
	defer l.mu.RUnlock()
	g := l.mu.groups[id]
	if g == nil {
		return 0
	}
	for _, n := range slices.Backward(slices.Sorted(maps.Keys(g.refilled.chunks))) {
		if held := g.refilled.within(nil, n, 0, math.MaxUint64); len(held) > 0 {
			return held[len(held)-1]
		}
	}
	return 0
}
