package streamfiles

import (
	"math"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A gap consists of whole chunks, but the damage may have spared some of their messages. The parity tells which, and
// readers get those in new chunks. The files stay as they are, because all replicas must have the same bytes.

// remainsStep is the distance between two reads of a long gap. Each read is twice as long, so that they overlap.
const remainsStep = 4 << 20

// nowhere is the place of chunks that no file has. So the place after them is no hint for the next read.
var nowhere = chunks.Place{Segment: math.MaxUint64}

// knownGap is a gap with those of its messages that this replica can't supply.
type knownGap struct {
	chunks.Gap
	lost []Missing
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
