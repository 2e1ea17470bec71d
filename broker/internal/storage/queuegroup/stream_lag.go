package queuegroup

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// NamedReaders describes the stored offsets of a stream. Each reader has the same index in all three lists.
type NamedReaders struct {
	Stream        queue.StreamInfo
	Names         []string
	Positions     []uint64 // the offset after each stored one
	RetentionUsed []float64
}

// NamedReaders returns a stream's stored offsets. It costs O(stored offsets + segments). REQUIRES: it runs in the group's loop.
func (cs *Counts) NamedReaders(q entry.QueueID) NamedReaders {
	info, there := cs.replica.State.Stream(q, "")
	if !there {
		return NamedReaders{}
	}
	names, positions := cs.replica.State.ReaderOffsets(q)
	if len(names) == 0 {
		return NamedReaders{}
	}
	for i := range positions {
		positions[i]++ // The place before offset 0 is stored as the highest number, which wraps around.
	}
	return NamedReaders{info, names, positions, cs.replica.State.RetentionUsed(q, positions, cs.replica.Time())}
}
