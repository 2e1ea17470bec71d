package streamfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A gap is a series of damaged or missing chunks in one segment. A replica asks the others for those chunks, which is
// called a probe. If no replica has them, it records the gap, and asks again later.

var (
	// ErrNoProbes is returned by Config.Probe below format level 5.
	ErrNoProbes = errors.New("streamfiles: the cluster's format level has no gaps")

	errGap       = errors.New("no replica that answers has some of its chunks")
	errUnsettled = errors.New("a replica that doesn't answer may have a part of the chunk")
)

// Missing names the messages of a stream that no running replica had when this one last asked for them.
type Missing struct {
	Queue       entry.QueueID
	First, Next uint64 // the offsets of the first message, and after the last one
}

// Missing returns the lost parts of the known gaps in order, joined. Their offsets are kept only in memory, so after
// Open a gap is unknown until its segment's first repair.
func (c *Copy) Missing() (joined []Missing) {
	var all []Missing
	c.mu.Lock()
	for key, gaps := range c.mu.gaps {
		g, _ := segmentOf(c.mu.streams, key)
		for _, gap := range gaps {
			// Leave out a gap beyond the part that readers see. It belongs to a catch-up that has not ended.
			if gap.From.Offset < g.Next {
				all = append(all, gap.lost...)
			}
		}
	}
	c.mu.Unlock()
	base.Sort(all, func(a, b Missing) int { return cmp.Or(cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.First, b.First)) })
	for _, m := range all {
		if last := len(joined) - 1; last >= 0 && joined[last].Queue == m.Queue && joined[last].Next == m.First {
			joined[last].Next = m.Next
		} else {
			joined = append(joined, m)
		}
	}
	return joined
}

// GapOf returns the known gap that has caused a read's error, if there is one.
func (c *Copy) GapOf(d *Damage) (_ chunks.Gap, known bool) {
	gap, known := knownGapOf(c, d)
	return gap.Gap, known
}

func knownGapOf(c *Copy, d *Damage) (_ knownGap, known bool) {
	if d.File != c.dir.path(d.segment)+segmentSuffix { // The damage is in the index.
		return knownGap{}, false
	}
	for _, gap := range c.gapsOf(d.segment) {
		if gap.From.Position <= d.Position && d.Position < gap.To.Position {
			return gap, true
		}
	}
	return knownGap{}, false
}

// ReadBeyondLoss is like Read. But a reader's query, which has the flag Retained, passes over a known gap once all
// replicas have answered that they lack its chunks, and have sent its sound sectors. The run then begins with the next
// sound message.
func (c *Copy) ReadBeyondLoss(ctx context.Context, q chunks.Query, buffer []byte) (chunks.Run, error) {
	var repaired segmentKey
	for {
		run, err := c.Read(q, buffer)
		d, isDamage := errors.AsType[*Damage](err)
		if !isDamage || !q.Retained {
			return run, err
		}
		gap, known := knownGapOf(c, d)
		if !known || (!gap.isSettled && repaired == d.segment) {
			return run, err
		}
		if !gap.isSettled {
			repaired = d.segment
			_ = c.Repair(ctx, d) // The next read shows what is left.
			continue
		}
		g, _ := c.listed(d.segment)
		found, failure := c.search(ctx, d.segment, g, gap.From, true)
		if failure != nil || len(found.Data) > 0 || found.Gap.To.Offset <= q.Offset {
			return run, err
		}
		if sound, failure := ReadInGap(c, q, found.Gap); failure != nil || len(sound.Data) > 0 {
			return sound, failure
		}
		q.Offset, q.Hint = found.Gap.To.Offset, found.Gap.To.Place
	}
}

// gapsOf returns a segment's known gaps. The caller must not change them.
func (c *Copy) gapsOf(key segmentKey) []knownGap {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.gaps[key]
}

// search asks all replicas, including this one, for the chunks of segment g that begin at the edge "at". It returns
// the chunks if any replica has them, and otherwise the gap that all have in common. If needsAll is set, search
// fails rather than return a gap while a replica has not answered.
func (c *Copy) search(ctx context.Context, key segmentKey, g chunks.Segment, at chunks.Edge, needsAll bool) (chunks.Finding, error) {
	if c.config.Probe == nil {
		return chunks.Finding{}, ErrNoProbes
	}
	// An error says that not all replicas have answered. The answers of the rest are still valid.
	others, probeErr := c.config.Probe(ctx, c.config.Group, chunks.Probe{Queue: key.queue, Oldest: g.Oldest, At: at})
	if i := slices.IndexFunc(others, func(f chunks.Finding) bool { return len(f.Data) > 0 }); i >= 0 {
		return others[i], nil
	}
	if errors.Is(probeErr, ErrNoProbes) || ctx.Err() != nil {
		return chunks.Finding{}, cmp.Or(ctx.Err(), probeErr)
	}
	if probeErr != nil && needsAll {
		return chunks.Finding{}, fmt.Errorf("a replica that doesn't answer may have the chunk: %w", probeErr)
	}
	// Each replica that has answered reports a gap that begins at "at", and may have the chunks after its gap. So the
	// common gap can't be longer than the shortest one. The call of look below adds this replica's own answer, and
	// never reports a gap beyond the end of g. So shorten g to end where the shortest gap does.
	for _, other := range others {
		if to := other.Gap.To; to.Position < g.Bytes {
			g.Next, g.Chunks, g.Bytes, g.Newest = to.Offset, to.Slot, to.Position, other.Gap.Time
		}
	}
	return c.reader.look(key, g, at)
}

// mayShrink reports whether a replica may now have a part of a segment's known gaps. It asks only about the gaps,
// so it is far cheaper than a repair, which reads the whole segment.
func (c *Copy) mayShrink(ctx context.Context, key segmentKey) bool {
	g, _ := c.listed(key)
	return slices.ContainsFunc(c.gapsOf(key), func(gap knownGap) bool {
		if gap.From.Position >= g.Bytes { // It belongs to a catch-up that has not ended.
			return false
		}
		if !gap.isSettled {
			if _, err := c.search(ctx, key, g, gap.From, true); err == nil {
				return true
			}
		}
		found, err := c.search(ctx, key, g, gap.From, false)
		return err == nil && (len(found.Data) > 0 || found.Gap.To.Position < gap.To.Position)
	})
}

// writeGap creates the segment's file FIRST.gap, and writes a record to the index for each chunk of the gap. It
// never writes to the segment itself. All these records point to the gap's beginning, so a read of any offset in the
// gap fails there.
func (c *Copy) writeGap(key segmentKey, gap chunks.Gap) error {
	if err := c.writeAt(c.dir.path(key)+gapSuffix, nil, 0); err != nil {
		return err
	}
	const atOnce = repairBytes / recordSize
	record := appendRecord(nil, gap.To.Offset, gap.Time, gap.From.Position)
	for slot := gap.From.Slot; slot < gap.To.Slot; slot += atOnce {
		records := slices.Repeat(record, int(min(gap.To.Slot-slot, atOnce)))
		if err := c.writeAt(c.dir.path(key)+indexSuffix, records, slot*recordSize); err != nil {
			return err
		}
	}
	return nil
}

// noteGaps records the gaps that a check of a segment's bytes from…to has found. They replace the known gaps that
// begin in those bytes. It logs the new gaps, and schedules a repair while the segment has any gap.
func (c *Copy) noteGaps(key segmentKey, from, to uint64, found []knownGap) {
	before := c.gapsOf(key)
	for _, gap := range found {
		for _, lost := range gap.lost {
			if !slices.ContainsFunc(before, func(old knownGap) bool { return slices.Contains(old.lost, lost) }) {
				c.config.Logger.Error("a stream has a gap: no running replica has these messages",
					"file", c.dir.path(key)+segmentSuffix, "first", lost.First, "last", lost.Next-1)
			}
		}
	}
	gaps := slices.DeleteFunc(slices.Clone(before), func(gap knownGap) bool { return from <= gap.From.Position && gap.From.Position < to })
	gaps = append(gaps, found...)
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(gaps) == 0 {
		delete(c.mu.gaps, key)
		return
	}
	c.mu.gaps[key] = gaps
	// A suspect is a segment that waits for a repair. Adding it again would reset the growing pause between its
	// repairs.
	if _, suspected := c.mu.suspects[key]; !suspected {
		c.suspectLocked(key)
	}
}

// forgetGaps forgets the gaps of the segments that are removed.
func (c *Copy) forgetGaps(removed func(segmentKey) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.mu.gaps {
		if removed(key) {
			delete(c.mu.gaps, key)
		}
	}
}
