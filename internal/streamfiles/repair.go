package streamfiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
)

// A repair reads a whole segment, fetches each damaged or missing chunk from another replica, and rewrites the
// index: see fill. A suspect is a segment that waits for a repair in the background. A gap is a series of
// chunks that no replica has supplied. A catch-up (CatchUp) uses fill too, to bring the files up to a checkpoint.

const (
	// repairBytes is how much a repair reads or fetches at once.
	repairBytes = 1 << 20
	// repairDelay is the wait before the first background repair. It gives a starting broker time to reach the
	// others, and to replay its log. The replay may remove the segment.
	repairDelay = 3 * time.Second
	// repairRetry is the pause between two rounds of background repairs. A segment whose repair keeps failing skips
	// more and more rounds, because each attempt reads all of it.
	repairRetry = 30 * time.Second
	// scrubHours is the time in which scrub checks each segment once.
	scrubHours = 7 * 24
)

// ErrGone is returned by Config.Fetch for a segment that retention or a deletion has removed.
var ErrGone = errors.New("streamfiles: the segment was removed")

// purpose says why a segment is filled. An ordinary repair passes the zero value; CatchUp and Complete don't.
type purpose struct {
	index uint64 // the log index of a catch-up's checkpoint, or 0 outside a catch-up
	// needsAll accepts a gap only if all replicas have answered that they lack its chunks. It is set if the group may
	// delete another replica once the filling has succeeded. A replica that has not answered might be the only one
	// with those chunks.
	needsAll bool
	// reached is told each position up to which the segment is filled. It may be nil.
	reached func(position uint64)
}

// Complete reads all segments, and repairs them. After it has succeeded, no other replica has a chunk that this one
// lacks. So the group may delete another replica without replacing it.
func (c *Copy) Complete(ctx context.Context) error {
	var keys []segmentKey
	c.mu.Lock()
	for q, s := range base.InKeyOrder(c.mu.streams) {
		for _, g := range s.Segments {
			keys = append(keys, segmentKey{q, g.First})
		}
	}
	c.mu.Unlock()
	for _, key := range keys {
		err := c.repair(ctx, key, purpose{needsAll: true})
		// A gap is no failure here, because all replicas have answered that they lack its chunks.
		if err != nil && !errors.Is(err, errGap) {
			c.suspect(key) // A background repair needs no answer from every replica, so it can record the gap meanwhile.
			return err
		}
	}
	return nil
}

// Repair checks the whole segment in which Read has found damage. It fetches the damaged chunks from another
// replica, and rebuilds the index. It fails if a gap is left, but repairs the rest.
func (c *Copy) Repair(ctx context.Context, d *Damage) error {
	// Don't read the segment for a known gap whose chunks the other replicas still can't supply.
	if _, known := c.GapOf(d); known && !c.mayShrink(ctx, d.segment) {
		return fmt.Errorf("%v: %w", d, errGap)
	}
	return c.repair(ctx, d.segment, purpose{})
}

// RepairSoon is like Repair, but works in the background, and retries until it succeeds.
func (c *Copy) RepairSoon(d *Damage) { c.suspect(d.segment) }

func (c *Copy) suspect(key segmentKey) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.suspectLocked(key)
}

func (c *Copy) suspectLocked(key segmentKey) {
	c.mu.suspects[key] = 0
	if c.mu.timer == nil {
		c.mu.timer = time.AfterFunc(repairDelay, c.repairSuspects)
	}
}

// repairSuspects runs one round of background repairs. A suspect is due when it has waited 0, 1, 2, 4, 8… rounds. In
// the other rounds it is repaired only if a replica may now have a chunk of its gaps (mayShrink).
func (c *Copy) repairSuspects() {
	var keys []segmentKey
	due := make(map[segmentKey]bool)
	c.mu.Lock()
	for key, rounds := range c.mu.suspects {
		c.mu.suspects[key]++
		keys = append(keys, key)
		due[key] = bits.OnesCount(rounds) <= 1 // 0, or a power of two
	}
	c.mu.Unlock()
	// A fixed order keeps the simulation reproducible.
	base.Sort(keys, func(a, b segmentKey) int { return cmp.Or(cmp.Compare(a.queue, b.queue), cmp.Compare(a.first, b.first)) })
	for _, key := range keys {
		if !due[key] && !c.mayShrink(c.context, key) {
			continue
		}
		if err := c.repair(c.context, key, purpose{}); c.context.Err() != nil {
			return
		} else if err != nil {
			c.config.Logger.Error("a stream's file is damaged, and can't be repaired yet", "err", err)
			continue
		}
		c.mu.Lock()
		if len(c.mu.gaps[key]) == 0 { // A catch-up may have found a gap meanwhile.
			delete(c.mu.suspects, key)
		}
		c.mu.Unlock()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.timer = nil
	if len(c.mu.suspects) > 0 && c.context.Err() == nil {
		c.mu.timer = time.AfterFunc(repairRetry, c.repairSuspects)
	}
}

// scrubLater schedules scrub, if there are streams. REQUIRES: mu held.
func (c *Copy) scrubLater() {
	if c.mu.scrub == nil && len(c.mu.streams) > 0 && c.context.Err() == nil {
		c.mu.scrub = time.AfterFunc(time.Hour, c.scrub)
	}
}

// scrub runs every hour, and has each segment checked by a repair once a week. Damage that no reader meets is then
// found while other replicas still have good copies. A segment's hour of the week follows from its queue's id and the
// time of its first chunk. So the work is spread over the week, and a restart doesn't begin the week anew.
func (c *Copy) scrub() {
	c.mu.Lock()
	defer c.mu.Unlock()
	hour := uint64(time.Now().Unix()) / 3600 % scrubHours
	for q, s := range c.mu.streams {
		for _, g := range s.Segments {
			if (uint64(q)+uint64(g.Oldest))%scrubHours == hour {
				c.suspectLocked(segmentKey{q, g.First})
			}
		}
	}
	c.mu.scrub = nil
	c.scrubLater()
}

// exclusively runs one repair at a time. The callback's context also ends when the replica is closed.
func (c *Copy) exclusively(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(c.context, cancel)()
	select {
	case c.repairing <- struct{}{}:
		defer func() { <-c.repairing }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if c.context.Err() != nil {
		return ErrClosed
	}
	return f(ctx)
}

func (c *Copy) repair(ctx context.Context, key segmentKey, why purpose) error {
	return c.exclusively(ctx, func(ctx context.Context) error {
		g, there := c.listed(key)
		if !there {
			return nil
		}
		var damage error
		err := c.fill(ctx, key, chunks.Segment{}, g, why, func(found error) {
			if damage == nil {
				damage = found
			}
		})
		// If the segment was removed during the repair, fill's writes may have created its files again.
		if _, there = c.listed(key); !there {
			c.removeSegment(key)
			return nil
		}
		if damage != nil && c.config.OnDamage != nil {
			c.config.OnDamage()
		}
		if err != nil {
			return err
		}
		return c.endRepair(key, damage)
	})
}

// endRepair syncs a segment that fill has checked. It fails if a gap is left. The damage is nil if fill has found none.
func (c *Copy) endRepair(key segmentKey, damage error) error {
	if err := c.Sync(); err != nil {
		return err
	}
	if len(c.gapsOf(key)) > 0 {
		return fmt.Errorf("%s: %w", c.dir.path(key)+segmentSuffix, errGap)
	}
	if damage != nil {
		c.config.Logger.Warn("repaired a stream's file: check the disk", "damage", damage)
	}
	c.remove(c.dir.path(key) + gapSuffix)
	return nil
}

// fill verifies a segment's chunks, fetches the bad ones, and writes their records to the index. "have" describes
// the segment's beginning that needs no check, and "want" the segment as it must become. fill calls "found" with
// each damage.
func (c *Copy) fill(ctx context.Context, key segmentKey, have, want chunks.Segment, why purpose, found func(error)) error {
	// q asks for the next chunks to check, and q.Hint is their place in the file.
	q := chunks.Query{
		Queue: key.queue, Offset: max(have.Next, key.first), MaxBytes: repairBytes,
		Hint: chunks.Place{Segment: key.first, Slot: have.Chunks, Position: have.Bytes},
	}
	var buffer []byte
	var gaps []knownGap
	var fresh baddisk.Parity
	for q.Hint.Position < want.Bytes {
		if err := ctx.Err(); err != nil {
			return err
		}
		run, damage := c.reader.readAt(key, want, q.Hint, q, readInto{buffer: buffer})
		if damage != nil {
			found(damage)
			got, err := c.obtain(ctx, key, want, q, why)
			if err != nil {
				return fmt.Errorf("%v; fetching it from another replica: %w", damage, err)
			}
			if len(got.Data) == 0 { // No replica has supplied the chunk. Record the gap, and continue after it.
				if err := c.writeGap(key, got.Gap); err != nil {
					return err
				}
				gap, err := c.parities.examine(key.queue, c.dir.path(key), want, got.Gap)
				if err != nil {
					return err
				}
				gap.isSettled = got.isSettled
				gaps = append(gaps, gap)
				q.Offset, q.Hint = got.Gap.To.Offset, got.Gap.To.Place
				continue
			}
			run = chunks.Run{Place: q.Hint, Data: got.Data}
		}
		withChunks := damage != nil // Chunks that were good in the file need only their records.
		if err := c.write(key.queue, run, withChunks); err != nil {
			// Unlike a failed append, this error doesn't fail the replica. The log doesn't rely on these bytes, and
			// a deletion of the stream may have removed the directory.
			return err
		}
		if why.index > 0 { // A catch-up goes on within a stripe.
			c.parities.add(c.dir.path(key), want, run)
		} else {
			c.parities.renew(c.dir.path(key), want, &fresh, run)
		}
		buffer = run.Data
		q.Offset, q.Hint = run.Tail()
		if why.reached != nil {
			why.reached(q.Hint.Position)
		}
	}
	c.noteGaps(key, have.Bytes, want.Bytes, gaps)
	return nil
}

// obtained holds chunks, or a gap.
type obtained struct {
	chunks.Finding
	isSettled bool // see knownGap
}

// obtain gets the chunks at a query's hint from another replica, or corrects them, or finds the gap that begins there.
func (c *Copy) obtain(ctx context.Context, key segmentKey, g chunks.Segment, q chunks.Query, why purpose) (got obtained, err error) {
	run, failure := c.config.Fetch(ctx, c.config.Group, q, why.index)
	if failure == nil || errors.Is(failure, ErrGone) {
		got.Data = run.Data
		return got, failure
	}
	at := chunks.Edge{Place: q.Hint, Offset: q.Offset}
	got.Data = c.parities.correct(c.dir.path(key), g, at)
	if got.Data != nil {
		return got, nil
	}
	// The fetch has failed, so probe all replicas. If the segment has meanwhile left this replica's lists, it was
	// removed on purpose, and its missing chunks are no gap. A catch-up can't use that check, because it also fills
	// new segments, which are not in the lists yet.
	catchesUp := why.index > 0
	got.Finding, err = c.search(ctx, key, g, at, why.needsAll)
	if _, there := c.listed(key); !there && !catchesUp {
		return obtained{}, ErrGone
	}
	if errors.Is(err, ErrNoProbes) { // This cluster can't probe, so report the fetch's error.
		err = failure
	}
	if err != nil || len(got.Data) > 0 {
		return got, err
	}
	got.isSettled, err = borrow(ctx, c, key, g, got.Gap)
	got.Data = c.parities.correct(c.dir.path(key), g, at)
	if err == nil && got.Data == nil && why.needsAll && !got.isSettled {
		err = errUnsettled
	}
	return got, err
}
