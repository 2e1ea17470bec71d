package queuegroup

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// NamedReaders shows how far a stream's readers lag. A named reader is a consumer that stores its offset in the
// stream, under a name. Each reader has the same index in all three lists.
type NamedReaders struct {
	Stream        queue.StreamInfo
	Names         []string
	Positions     []uint64  // the next offset to read, which is the stored offset plus 1
	RetentionUsed []float64 // how near retention is to removing that next message: from 0 (safe) to 1 (removed)
}

// NamedReaders returns a stream's stored offsets. It costs O(stored offsets + segments). REQUIRES: it runs in the group's loop.
func (cs *Counts) NamedReaders(q entry.QueueID) NamedReaders {
	info, there := cs.replica.State.Streams().Info(q, "")
	if !there {
		return NamedReaders{}
	}
	names, positions := cs.replica.State.Streams().ReaderOffsets(q)
	if len(names) == 0 {
		return NamedReaders{}
	}
	for i := range positions {
		// A reader that stands before offset 0 is stored as the highest uint64. Adding 1 wraps that around to 0.
		positions[i]++
	}
	return NamedReaders{info, names, positions, cs.replica.State.Streams().RetentionUsed(q, positions, cs.replica.Time())}
}
