package chunks

import "github.com/mirrormq/mirrormq/internal/model/entry"

// Segment describes a segment's file. The replicated state holds it, so each chunk has the same place
// on every broker.
type Segment struct {
	First, Next    uint64 // the offsets of the first message, and after the last one
	Chunks, Bytes  uint64
	Oldest, Newest int64 // the times of the first and of the last chunk
	// Skew is how far these times are ahead of the group's clock, in milliseconds. Times never fall within a
	// segment. Between two segments they fall only if the skew changes.
	Skew int64
}

// Stream lists the segments that a stream retains, oldest first. Invariant: the segments have no gaps
// and are not empty, and the last one ends at Next.
type Stream struct {
	Segments []Segment
	Next     uint64 // the offset of the next message
	// Cut is the offset before which an operator has removed the messages, or 0. The oldest segment may
	// still hold some of them. Invariant: Cut <= Next, and each segment ends after Cut.
	Cut uint64
}

// First returns the offset of the oldest retained message, or Next if there is none.
func (s *Stream) First() uint64 { return max(s.FirstStored(), s.Cut) }

// FirstStored is like First, but ignores Cut.
func (s *Stream) FirstStored() uint64 {
	if len(s.Segments) == 0 {
		return s.Next
	}
	return s.Segments[0].First
}

// Put adds a segment, or replaces the last one with its longer self.
func (s *Stream) Put(last Segment) {
	if n := len(s.Segments); n > 0 && s.Segments[n-1].First == last.First {
		s.Segments = s.Segments[:n-1]
	}
	s.Segments, s.Next = append(s.Segments, last), last.Next
}

// Change is what an applied entry asks of a stream's files.
type Change struct {
	Queue entry.QueueID
	// Chunk is the new end of Segment. If it is nil, retention has removed Segment. If Segment is
	// zero too, the stream is deleted.
	Chunk   Chunk
	Segment Segment
	// Cut is the new Stream.Cut. Unless it is 0, the change has no other meaning.
	Cut uint64
}

// Place says where a chunk lies.
type Place struct {
	Segment  uint64 // the segment's first offset
	Slot     uint64 // how many chunks precede it in the segment
	Position uint64 // how many bytes precede it
}

// After returns the place that follows a chunk at p.
func (p Place) After(c Chunk) Place { return Place{p.Segment, p.Slot + 1, p.Position + uint64(len(c))} }

// Query asks for a stream's chunks. The first chunk is the oldest one that ends after Offset and is not
// older than Time.
type Query struct {
	Queue  entry.QueueID
	Offset uint64
	Time   int64
	// Hint is zero, or the place after the chunk that ends at Offset. It saves the search in the index.
	Hint Place
	// MaxBytes bounds the answer, unless its first chunk is larger. With 0, the answer has only Run.End.
	MaxBytes int
	// Retained leaves out the messages before Stream.Cut. A repair needs the files as they are, and doesn't set it.
	Retained bool
}

// Run answers a Query with consecutive, verified chunks of one segment.
type Run struct {
	Place
	Data []byte // empty if the replica has no such chunk
	End  uint64 // the replica has no message at this offset or later
}

// Tail returns the offset and the place that follow the run. REQUIRES: the run is not empty.
func (r Run) Tail() (next uint64, at Place) {
	at = r.Place
	for c, rest := Chunk(nil), r.Data; len(rest) > 0; {
		c, rest = Split(rest)
		next, at = c.Next(), at.After(c)
	}
	return next, at
}
