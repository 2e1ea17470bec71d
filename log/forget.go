package log

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Forget writes a checkpoint file at index 0 that holds no state. The file records a "replacement"
// (see the type replacement): a note that the group's earlier records, from index 0 on, are no longer
// valid. The group may later reuse the same indexes and terms, so this replacement is the only sign
// that the earlier records no longer belong to the group. Therefore:
//   - All later checkpoints repeat the replacement. An old checkpoint may remain beside the new
//     one, because its removal can fail or be undone by a power failure. In that case, the file that
//     records the more recent Forget counts as newer, regardless of the two files' log positions.
//   - The file that Forget wrote stays until the group has another checkpoint. Until then, a hard
//     state alone does not make the group count as existing, because it may be an old hard state
//     that compaction has copied.

// Forget deletes a group's entries and checkpoints, leaving its log empty. The hard state keeps its
// term and vote; its commit index becomes 0. Afterwards the group may start again like any new mirror:
// either with entries from index 1 on, or with Refill and a checkpoint.
//
// Forget is atomic, even after a crash or an error. The caller may retry after an error, unless the
// log has stopped. Forget waits for the disk, and takes O(entries) time.
//
// The cluster's format level must be at least 1.
//
// REQUIRES: until Forget returns, nothing is appended to the group and no checkpoint of the group is
// written.
func (l *Log) Forget(id entry.GroupID) error {
	l.checkpointing.Lock()
	defer l.checkpointing.Unlock()
	if err := l.usable(); err != nil {
		return err
	}
	c := checkpoint{group: id}
	c.path = filepath.Join(l.dir, checkpointsName, checkpointName(id, c.at))
	if err := l.forgetGroup(&c); err != nil {
		return fmt.Errorf("log: forget group %d: %w", id, err)
	}
	l.compactor.trigger()
	return l.removeCheckpoints(id, c.path)
}

// forgetGroup writes the checkpoint file that marks the group as forgotten, unless there is nothing to
// forget. Compaction must wait meanwhile, for the same reason as in replaceLog.
func (l *Log) forgetGroup(c *checkpoint) error {
	l.compactor.compacting.Lock()
	defer l.compactor.compacting.Unlock()
	l.mu.RLock()
	oldest := l.mu.segments[0]
	l.mu.RUnlock()
	// After all earlier appends, write a record of kindFront. Such a record normally drops old segments,
	// but this one drops none. The write has two purposes. First, it flushes the group's deferred commit
	// index, which must not be written after the group's log has become empty. Second, it advances the
	// log's sequence number, so that no earlier checkpoint file has the same sequence number as the new file.
	there := false
	err := l.writer.do(&task{front: oldest, run: func() error {
		l.mu.RLock()
		defer l.mu.RUnlock()
		g, tail := l.mu.groups[c.group], l.mu.tail()
		there = g != nil && (g.known || len(g.refilled.chunks) > 0)
		c.replaced = []replacement{{from: 0, before: tail.first + tail.count}}
		return nil
	}})
	if err != nil || !there {
		return err
	}
	out, err := c.begin(l.files, func(io.Writer) error { return nil })
	if err != nil {
		return err
	}
	if err := l.finishCheckpoint(c, out); err != nil {
		return err
	}
	l.mu.Lock()
	old := l.mu.resetGroup(c.group, c.replaced)
	l.mu.Unlock()
	l.freeEntries(&old.places)
	l.freeEntries(&old.refilled)
	return nil
}

// freeEntries subtracts a forgotten group's entries from the catalog's totals. It takes the lock once
// per chunk, so that other goroutines wait only briefly. REQUIRES: the caller owns x, and compaction is
// blocked.
func (l *Log) freeEntries(x *index) {
	for n := range x.chunks {
		l.mu.Lock()
		for slot := range uint64(chunkEntries) {
			l.mu.removeEntry(x, n*chunkEntries+slot)
		}
		l.mu.Unlock()
	}
}

// resetGroup replaces a group with an empty one that has the same term and vote. It returns the old
// group.
func (c *catalog) resetGroup(id entry.GroupID, replaced []replacement) (old *group) {
	old = c.groups[id]
	g := newGroup(id)
	g.replaced = replaced
	g.hard, g.hasHard, g.hardSegment = HardState{Term: old.hard.Term, Vote: old.hard.Vote}, old.hasHard, old.hardSegment
	g.writeHard, g.writeHas = g.hard, g.hasHard
	c.groups[id] = g
	return old
}

// restore initializes a group from a checkpoint file, unless the group has a newer checkpoint.
// REQUIRES: files are restored in the order of listCheckpoints, and before any record is applied.
func (c *catalog) restore(k checkpoint) {
	forgotten := forgottenBefore(k.replaced)
	if g := c.groups[k.group]; g != nil && forgotten <= forgottenBefore(g.replaced) {
		return
	}
	g := newGroup(k.group)
	g.replaced = k.replaced
	c.groups[k.group] = g
	if forgotten == 0 || k.at != (entry.Position{}) {
		c.raiseFloor(g, k.at)
	}
}

// forgottenBefore returns the sequence number at which the group was last forgotten, or 0 if the group
// was never forgotten. Earlier records don't belong to the group.
func forgottenBefore(replaced []replacement) uint64 {
	if len(replaced) > 0 && replaced[0].from == 0 {
		return replaced[0].before
	}
	return 0
}

// isTombstone reports whether Forget wrote the checkpoint file.
func isTombstone(path string) bool {
	_, at, _ := strings.Cut(filepath.Base(path), "-")
	_, zero, _ := strings.Cut(checkpointName(0, entry.Position{}), "-")
	return at == zero
}
