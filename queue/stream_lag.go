package queue

import (
	"math"
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A stream's retention removes its oldest segments by size (MaxBytes) and by age (MaxAge), even if a slow reader
// has not read them. This file measures how close each reader is to losing messages in that way.

// RetentionUsed says for each offset how near retention is to removing its message: from 0 for a message
// that is safe or yet to come, to 1 for one that is removed. "now" is on the group's clock, in nanoseconds.
// It costs O(segments + offsets × log segments).
//
// For a message that the stream has, the result is the higher of two fractions. One says how near MaxBytes is to
// removing the message. The other is the age of the newest message in the offset's segment, divided by MaxAge.
//
// REQUIRES: the queue is a stream.
func (ss Streams) RetentionUsed(id entry.QueueID, offsets []uint64, now int64) []float64 {
	q := ss.queues.find(id)
	s, limits := q.stream, q.settings.Stream
	bytesAfter := s.bytesAfterEachSegment()
	used := make([]float64, len(offsets))
	for n, offset := range offsets {
		offset = s.jumps.Skip(offset)
		switch {
		case offset < s.First():
			used[n] = 1
		case offset < s.Next:
			i := s.segmentWith(offset)
			segment, newest := s.Segments[i], s.Segments[len(s.Segments)-1]
			bySize := limits.sizeUsed(s.unreadShare(offset, segment), segment, bytesAfter[i], newest.Bytes)
			byAge := limits.ageUsed(limits.expiryOf(segment), now)
			used[n] = max(bySize, byAge)
		}
	}
	return used
}

// bytesAfterEachSegment returns, for each segment, the size of all later segments.
func (s *streamState) bytesAfterEachSegment() []uint64 {
	after := make([]uint64, len(s.Segments))
	for i := len(after) - 2; i >= 0; i-- {
		after[i] = after[i+1] + s.Segments[i+1].Bytes
	}
	return after
}

// segmentWith returns the index of the segment that has an offset.
func (s *streamState) segmentWith(offset uint64) int {
	return sort.Search(len(s.Segments), func(i int) bool { return s.Segments[i].Next > offset })
}

// unreadShare returns the share of a segment's messages from an offset on.
func (s *streamState) unreadShare(offset uint64, g chunks.Segment) float64 {
	return float64(s.jumps.Messages(offset, g.Next)) / float64(s.jumps.Messages(g.First, g.Next))
}

// sizeUsed returns how near MaxBytes is to removing the first unread message of the segment g. That is the share of the
// unread bytes among those that will be unread when the message is removed. "after" is the size of all segments after
// g, and "last" is the size of the stream's newest segment.
func (s StreamSettings) sizeUsed(unreadShare float64, g chunks.Segment, after, last uint64) float64 {
	// This estimate assumes that all messages of a segment have the same size.
	unreadInSegment := float64(g.Bytes) * unreadShare
	unread := float64(after) + unreadInSegment
	full := g.Bytes + after - last
	return unread / (unread + s.room(full, last))
}

// room returns how many more bytes a stream can take before MaxBytes removes a reader's segment. "last" is the size
// of the newest segment, which MaxBytes doesn't count. "full" is the size of the segments from the reader's up to,
// but excluding, the newest. Older segments don't matter, because retention removes them first.
//
// The reader's segment is removed once "full" exceeds MaxBytes, and "full" grows only by whole segments. For example,
// take MaxBytes 250, SegmentBytes 100, full 100 and last 30. After 70 more bytes the newest segment is complete, and
// full becomes 200. After another 100 bytes it becomes 300, which exceeds MaxBytes. So the room is 170 bytes.
func (s StreamSettings) room(full, last uint64) float64 {
	if s.MaxBytes == math.MaxUint64 {
		return math.Inf(1)
	}
	spare := s.MaxBytes - min(full, s.MaxBytes)
	segmentsToExceed := spare/s.SegmentBytes + 1
	return max(float64(segmentsToExceed)*float64(s.SegmentBytes)-float64(last), 0)
}

// ageUsed returns the fraction of MaxAge that has passed for a segment with the given expiry.
func (s StreamSettings) ageUsed(expiry, now int64) float64 {
	if expiry == math.MaxInt64 {
		return 0
	}
	return min(1-float64(expiry-now)/float64(s.MaxAge), 1)
}

// ReaderOffsets returns a stream's stored offsets with their names, in any order. REQUIRES: the queue is a stream.
func (ss Streams) ReaderOffsets(id entry.QueueID) (names []string, offsets []uint64) {
	for name, stored := range ss.queues.find(id).stream.offsets {
		names, offsets = append(names, name), append(offsets, stored.value)
	}
	return names, offsets
}
