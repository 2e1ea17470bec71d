package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// retentionReply needs no ReadIndex, because its figures are only shown.
func (g *Group) retentionReply(q entry.QueueID, offsets []uint64) *gateway.Message {
	if _, there := g.state.Stream(q, ""); !there {
		return gateway.NewReply(queue.ErrNoQueue)
	}
	return gateway.NewRetentionReply(g.state.RetentionUsed(q, offsets, g.time()))
}

// NamedReaders describes the stored offsets of a stream. Its lists have one order.
type NamedReaders struct {
	Stream        queue.StreamInfo
	Names         []string
	Positions     []uint64 // the offset after each stored one
	RetentionUsed []float64
}

// NamedReaders costs O(stored offsets + segments). REQUIRES: it runs in the group's loop.
func (g *Group) NamedReaders(q entry.QueueID) NamedReaders {
	info, there := g.state.Stream(q, "")
	if !there {
		return NamedReaders{}
	}
	names, positions := g.state.ReaderOffsets(q)
	if len(names) == 0 {
		return NamedReaders{}
	}
	for i := range positions {
		positions[i]++ // The place before offset 0 is stored as the highest number, which wraps around.
	}
	return NamedReaders{info, names, positions, g.state.RetentionUsed(q, positions, g.time())}
}
