package chunks

import "github.com/mirrormq/mirrormq/internal/model/entry"

// GapLevel is the format level from which copies answer a Probe, and may have gaps.
const GapLevel = 5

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

// Probe asks a copy what its files hold at the beginning of a chunk.
type Probe struct {
	Queue entry.QueueID
	// Oldest is the time of the segment's first chunk. It tells a stream from an earlier one with the same id.
	Oldest int64
	At     Edge
}

// Finding answers a Probe.
type Finding struct {
	Data []byte // the verified chunks that begin at the edge
	Gap  Gap    // if there are none: the copy has no good chunk in this gap, which begins at the edge
}
