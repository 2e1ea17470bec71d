package streamfiles

import (
	"context"
	"errors"
	"io/fs"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/baddisk"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A gap consists of whole chunks, but the damage may have spared some of their messages. The parity tells which, and
// readers get those in new chunks. Another replica may have sectors that this one has lost. A repair borrows those, and
// keeps them in the file FIRST.gap. The segment changes only if that completes a chunk, because a header without its
// record would keep probes from finding the gap's end.

// remainsStep is the distance between two reads of a long gap. Each read is twice as long, so that they overlap.
const remainsStep = 4 << 20

// nowhere is the place of chunks that no file has. So the place after them is no hint for the next read.
var nowhere = chunks.Place{Segment: math.MaxUint64}

// knownGap is a gap with those of its messages that this replica can't supply.
type knownGap struct {
	chunks.Gap
	lost      []Missing
	isSettled bool // all other replicas have sent their sound sectors
}

// stripeSeed makes a packed stripe useless in any other place.
func stripeSeed(g chunks.Segment, stripe int64) uint32 { return paritySeed(g) + uint32(stripe) }

// stripe returns what a replica has of a stripe. REQUIRES: the stripe begins within the segment.
func (p *parities) stripe(path string, g chunks.Segment, stripe int64) (baddisk.Restored, error) {
	from := stripe * baddisk.StripeBytes
	to := min(from+baddisk.StripeBytes, int64(g.Bytes))
	restored, err := p.remains(path, g, from, to)
	if errors.Is(err, fs.ErrNotExist) {
		return baddisk.Restore(make([]byte, to-from), nil, 0), nil
	}
	return restored, err
}

// borrowed returns the stripes first…next-1 of the file FIRST.gap, as far as it has them. REQUIRES: mu held.
func (p *parities) borrowed(path string, g chunks.Segment, first, next int64) (stripes []baddisk.Restored) {
	info, err := p.files.Stat(path + gapSuffix)
	for n := first; err == nil && n < next && n*baddisk.PackedStripeBytes < info.Size(); n++ {
		packed, _ := p.read(path+gapSuffix, n*baddisk.PackedStripeBytes, (n+1)*baddisk.PackedStripeBytes) // Unpack verifies it.
		stripes = append(stripes, baddisk.Unpack(packed, stripeSeed(g, n)))
	}
	return stripes
}

// borrow gets the other replicas' sound sectors around a gap, and reports whether all have answered.
func borrow(ctx context.Context, c *Copy, key segmentKey, g chunks.Segment, gap chunks.Gap) (isSettled bool, err error) {
	isSettled = true
	for n := int64(gap.From.Position / baddisk.StripeBytes); n*baddisk.StripeBytes < int64(gap.To.Position); n++ {
		probe := chunks.Probe{Queue: key.queue, Oldest: g.Oldest, At: gap.From, Stripe: uint64(n) + 1}
		others, silence := c.config.Probe(ctx, c.config.Group, probe)
		isSettled = isSettled && silence == nil
		if len(others) == 0 {
			break
		}
		packed, err := c.parities.join(c.dir.path(key), g, n, others)
		if packed != nil {
			err = c.writeAt(c.dir.path(key)+gapSuffix, packed, uint64(n*baddisk.PackedStripeBytes))
		}
		if err != nil {
			return false, err
		}
	}
	return isSettled, ctx.Err()
}

// join packs a stripe with the sectors of some answers. It returns nil unless they have one that this replica lacks.
func (p *parities) join(path string, g chunks.Segment, n int64, others []chunks.Finding) ([]byte, error) {
	if !slices.ContainsFunc(others, func(f chunks.Finding) bool { return len(f.Remains) > 0 }) {
		return nil, nil
	}
	own, err := p.stripe(path, g, n)
	if err != nil {
		return nil, err
	}
	hasGained := false
	for _, other := range others {
		if own.Fill(0, baddisk.Unpack(other.Remains, stripeSeed(g, n))) {
			hasGained = true
		}
	}
	if !hasGained {
		return nil, nil
	}
	return own.Pack(stripeSeed(g, n)), nil
}

// lend answers a probe for a stripe.
func (p *parities) lend(path string, g chunks.Segment, stripe uint64) (chunks.Finding, error) {
	if stripe > (g.Bytes-1)/baddisk.StripeBytes {
		return chunks.Finding{}, nil
	}
	own, err := p.stripe(path, g, int64(stripe))
	return chunks.Finding{Remains: own.Pack(stripeSeed(g, int64(stripe)))}, err
}

// eachSound passes new chunks with the sound messages of a gap to the callback, from an offset on, until that returns false.
func (p *parities) eachSound(path string, g chunks.Segment, gap chunks.Gap, offset uint64, each func(chunks.Chunk) bool) error {
	for from := gap.From.Position; from < gap.To.Position; from += remainsStep {
		remains, err := p.remains(path, g, int64(from), int64(min(from+2*remainsStep, gap.To.Position)))
		if err != nil {
			return ignoreMissing(err)
		}
		for sound := range gap.Sound(remains.Bytes, from, remains, offset) {
			offset = sound.Next()
			if !each(sound) {
				return nil
			}
		}
	}
	return nil
}

// examine finds the lost messages of a gap.
func (p *parities) examine(q entry.QueueID, path string, g chunks.Segment, gap chunks.Gap) (knownGap, error) {
	known, first := knownGap{Gap: gap}, gap.From.Offset
	loseUpTo := func(next uint64) {
		if first < next {
			known.lost = append(known.lost, Missing{q, first, next})
		}
	}
	err := p.eachSound(path, g, gap, first, func(sound chunks.Chunk) bool {
		loseUpTo(sound.First())
		first = sound.Next()
		return true
	})
	loseUpTo(gap.To.Offset)
	return known, err
}

// ReadInGap returns a gap's first consecutive sound messages from a query's offset on. The run is empty if there are none.
func ReadInGap(c *Copy, q chunks.Query, gap chunks.Gap) (chunks.Run, error) {
	key := segmentKey{q.Queue, gap.From.Segment}
	g, there := c.listed(key)
	if !there {
		return chunks.Run{}, nil
	}
	_, end, _ := c.find(q)
	run, next := chunks.Run{Place: nowhere, End: end}, max(q.Offset, c.cutFor(q))
	err := c.parities.eachSound(c.dir.path(key), g, gap, next, func(sound chunks.Chunk) bool {
		if len(run.Data) > 0 && (sound.First() != next || len(run.Data)+len(sound) > q.MaxBytes) {
			return false
		}
		run.Data, next = append(run.Data, sound...), sound.Next()
		return true
	})
	return run, err
}
