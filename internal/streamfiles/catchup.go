package streamfiles

import (
	"context"
	"errors"
	"path/filepath"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// CatchUp fetches the chunks that another broker's checkpoint lists and the local files lack, and syncs the files.
// The checkpoint is at the given index of the log. Readers see nothing new until the group installs the checkpoint
// with Reset.
//
// CatchUp first removes what the checkpoint no longer has, so the files never take more disk space than they do at
// the end. It keeps the chunks that an earlier call has fetched, even if the broker has restarted since. It skips
// chunks, which leaves a gap in their segment, only if all other replicas have answered that they lack them.
func (c *Copy) CatchUp(streams Streams, index uint64) error {
	if len(streams) == 0 {
		return nil
	}
	return c.exclusively(c.context, func(ctx context.Context) error {
		if !c.beginCatchUp(streams, index) {
			return nil
		}
		if err := c.Flush(); err != nil {
			return err
		}
		// Record the checkpoint on disk, so that a restart in the middle of the catch-up leads to resume.
		if err := c.dir.writeTarget(streams, index); err != nil {
			return err
		}
		c.setAwaited(streams)
		defer c.setProgress(Progress{})
		if err := c.fillAll(ctx, streams, index); err != nil {
			return err
		}
		return c.Sync()
	})
}

// fillAll fetches what the files lack of a checkpoint's segments, and notes its progress.
func (c *Copy) fillAll(ctx context.Context, streams Streams, index uint64) error {
	var finished, total uint64 // the bytes of the finished segments, and of all
	for _, s := range streams {
		for _, g := range s.Segments {
			total += g.Bytes
		}
	}
	reached := func(position uint64) { c.setProgress(Progress{Done: finished + position, Total: total}) }
	// needsAll accepts a gap only if all other replicas have answered.
	why := purpose{index: index, needsAll: true, reached: reached}
	for q, s := range base.InKeyOrder(streams) {
		for _, g := range s.Segments {
			key := segmentKey{q, g.First}
			have, _ := c.listed(key) // the part that this replica has already; zero for a new segment
			reached(have.Bytes)
			// Missing chunks are expected here, so the callback for damage does nothing.
			// ErrGone is no failure either: the other replica has removed the segment since the checkpoint.
			if err := c.fill(ctx, key, have, g, why, func(error) {}); err != nil && !errors.Is(err, ErrGone) {
				return err
			}
			finished += g.Bytes
		}
	}
	return nil
}

// Progress says how many bytes of a checkpoint's streams a catch-up has passed. Invariant: Done <= Total.
type Progress struct{ Done, Total uint64 }

// Progress returns the progress of the running CatchUp, or the zero value.
func (c *Copy) Progress() Progress {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.copying
}

func (c *Copy) setProgress(p Progress) {
	p.Done = min(p.Done, p.Total) // A fetch can return chunks that are newer than the checkpoint.
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.copying = p
}

// beginCatchUp queues the removal of all that a checkpoint doesn't have. It returns false if the replica has
// meanwhile applied entries after that checkpoint. The removal would then hit newer messages, and the group won't
// install the checkpoint.
func (c *Copy) beginCatchUp(streams Streams, index uint64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.index > index {
		return false
	}
	c.mu.awaited = nil // Forget the checkpoint of an earlier catch-up: see setAwaited.
	c.enqueue(func() error { return c.dropExpired(streams) })
	return true
}

// setAwaited notes the segment lists of the checkpoint that is being fetched. When another replica asks for a chunk
// (Probe), this one can then answer from the files of those segments too. REQUIRES: dropExpired has run for that
// checkpoint. Until then, a file with the right name may belong to a deleted stream that had the same id.
func (c *Copy) setAwaited(streams Streams) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.awaited = streams
}

// dropExpired removes the segments that a later checkpoint doesn't have. That is safe even if the catch-up then
// fails: the checkpoint holds only committed state, so retention or a deletion has removed those segments for good. A
// stream can be recreated under its id, so a segment counts as the same only if the time of its first chunk (Oldest)
// is equal too.
func (c *Copy) dropExpired(later Streams) error {
	c.mu.Lock()
	c.mu.parked.keepOnly(later)
	for q, s := range c.mu.streams {
		s.Segments = slices.DeleteFunc(s.Segments, func(g chunks.Segment) bool {
			kept, there := segmentOf(later, segmentKey{q, g.First})
			return !there || kept.Oldest != g.Oldest
		})
	}
	c.mu.Unlock()
	// Files may exist for a segment that this replica's lists lack. Keep them if they begin with the right chunk, as
	// after an earlier catch-up. Remove the others, which may belong to a former stream with the same id.
	for q, s := range base.InKeyOrder(later) {
		for _, g := range s.Segments {
			key := segmentKey{q, g.First}
			if _, listed := c.listed(key); !listed && !c.reader.beginsAs(key, g) {
				c.removeSegment(key)
			}
		}
	}
	return c.removeAllBut(later)
}

// resume opens a replica whose catch-up to the checkpoint t was interrupted. The argument "streams" holds the
// segment lists of this replica's own, older checkpoint. resume adopts those lists, but leaves the files as they are.
// It schedules a repair for each segment that is too short or has a gap, except for a stream's oldest segments if the
// catch-up has removed them.
func (c *Copy) resume(streams Streams, t target) error {
	c.setLists(streams)
	for q, s := range streams {
		for _, g := range s.Segments[c.dir.dropped(t, q, s):] {
			key := segmentKey{q, g.First}
			if c.dir.isShort(key, g) || c.dir.hasGapFile(key) {
				c.suspect(key)
			}
		}
	}
	// The last process may have synced none of these files, and a later checkpoint will rely on them.
	return c.dir.walk(c.dir.root, func(path string) {
		if filepath.Ext(path) == segmentSuffix || filepath.Ext(path) == indexSuffix {
			// This adds the file and its directories to the next Sync.
			c.unsynced.noteNew(path)
		}
	})
}
