package queuegroup

import (
	"encoding/binary"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
	"github.com/mirrormq/mirrormq/queue"
)

// moveNotes holds what only a leader knows of a queue, so that a move doesn't reset it. The topology carries it to the
// new group's leader. An election still loses it.
//
//	notes = unused time in ms(v) | consumer(v)…
type moveNotes struct {
	unused time.Duration      // counts towards x-expires
	turns  []queue.ConsumerID // see queue.Moving.Turns
}

// encode leaves out the consumers that don't fit. They get their turns after the others.
func (n moveNotes) encode() string {
	b := binary.AppendUvarint(nil, uint64(n.unused.Milliseconds()))
	for _, id := range n.turns {
		if len(b)+binary.MaxVarintLen64 > topology.MaxMoveText {
			break
		}
		b = binary.AppendUvarint(b, uint64(id))
	}
	return string(b)
}

// parseMoveNotes returns the zero value for malformed notes, and for the empty ones of release 0.7.0.
func parseMoveNotes(text string) moveNotes {
	r := varint.NewReader([]byte(text))
	n := moveNotes{unused: time.Duration(r.AtMost(math.MaxInt64/uint64(time.Millisecond))) * time.Millisecond}
	for r.Len() > 0 && !r.Failed() {
		n.turns = append(n.turns, queue.ConsumerID(r.Uvarint()))
	}
	if r.Failed() {
		return moveNotes{}
	}
	return n
}
