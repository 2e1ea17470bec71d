package chunks

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Edge is the beginning of a chunk, or the end of a segment.
type Edge struct {
	Place
	Offset uint64 // of the first message after the edge
}

// Gap is a series of chunks in one segment that are damaged or missing.
type Gap struct {
	From, To Edge
	Time     int64 // no chunk of the gap is newer, and no later chunk of the segment is older
}

// Lost returns a chunk without entries, which takes the offsets of messages that a backup could not save. It is
// stored and copied like any chunk, but a reader gets an error. REQUIRES: records > 0.
func Lost(first uint64, records uint32, millis int64) Chunk {
	b := Builder{data: make([]byte, HeaderSize), records: records}
	return b.Seal(first, millis)
}

// IsLost reports whether the chunk stands for lost messages.
func (c Chunk) IsLost() bool { return len(c.Entries()) == 0 }

// BeforeLost returns the verified chunks that precede the first lost one.
func BeforeLost(run []byte) []byte {
	for rest := run; len(rest) > 0; {
		c, after := Split(rest)
		if c.IsLost() {
			return run[:len(run)-len(rest)]
		}
		rest = after
	}
	return run
}

// Probe asks a replica what its files hold at the beginning of a chunk.
type Probe struct {
	Queue entry.QueueID
	// Oldest is the time of the segment's first chunk. It tells a stream from an earlier one with the same id.
	Oldest int64
	At     Edge
	// Stripe asks only for the sound sectors in one stripe of the segment's parity, unless it is 0. It counts from 1.
	Stripe uint64
}

// Finding answers a Probe.
type Finding struct {
	Data []byte // the verified chunks that begin at the edge
	Gap  Gap    // if there are none: the replica has no good chunk in this gap, which begins at the edge
	// Remains answers a probe for a stripe. Package baddisk packs and verifies it.
	Remains []byte
}
