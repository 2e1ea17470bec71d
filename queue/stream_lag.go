package queue

import (
	"math"
	"sort"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A stream's retention removes its oldest segments by size (MaxBytes) and by age (MaxAge), even if a slow reader
// has not read them. This file measures how close each reader is to losing messages in that way.

// RetentionUsed says for each offset how near retention is to removing its message: from 0 for a message
// that is safe or yet to come, to 1 for one that is removed. "now" is on the group's clock, in nanoseconds.
// It costs O(segments + offsets × log segments).
//
// For a message that the stream has, the result is the higher of two fractions:
//
//   - By size: unread / (unread + room). "unread" estimates the bytes from the offset to the stream's end, as if all
//     messages of a segment had the same size. "room" is how many more bytes the stream can take before MaxBytes
//     removes the message.
//   - By age: the age of the newest message in the offset's segment, divided by MaxAge.
//
// For example, take MaxBytes 250 and SegmentBytes 100. The first segment has the offsets 0 to 9 in 100 bytes, and the
// second has 30 bytes so far. For offset 4, unread is 60 + 30 bytes, and room is 170 bytes (see StreamSettings.room).
// The fraction by size is 90 / 260, or 0.35. If the first segment's newest message is 45 minutes old and MaxAge is an
// hour, the fraction by age is 0.75, and that is the result.
//
// REQUIRES: the queue is a stream.
func (m *Machine) RetentionUsed(id entry.QueueID, offsets []uint64, now int64) []float64 {
	q := m.queues.find(id)
	s, limits := q.stream, q.settings.Stream
	after := make([]uint64, len(s.Segments)) // the bytes after each segment
	for i := len(after) - 2; i >= 0; i-- {
		after[i] = after[i+1] + s.Segments[i+1].Bytes
	}
	used := make([]float64, len(offsets))
	for n, offset := range offsets {
		switch {
		case offset < s.First():
			used[n] = 1
		case offset < s.Next:
			// g is the segment that has the offset.
			i := sort.Search(len(s.Segments), func(i int) bool { return s.Segments[i].Next > offset })
			g, last := s.Segments[i], s.Segments[len(s.Segments)-1]
			unread := float64(after[i]) + float64(g.Bytes)*float64(g.Next-offset)/float64(g.Next-g.First)
			room := limits.room(g.Bytes+after[i]-last.Bytes, last.Bytes)
			used[n] = max(unread/(unread+room), limits.ageUsed(limits.expiryOf(g), now))
		}
	}
	return used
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
	segments := (s.MaxBytes-min(full, s.MaxBytes))/s.SegmentBytes + 1
	return max(float64(segments)*float64(s.SegmentBytes)-float64(last), 0)
}

// ageUsed returns the fraction of MaxAge that has passed for a segment with the given expiry.
func (s StreamSettings) ageUsed(expiry, now int64) float64 {
	if expiry == math.MaxInt64 {
		return 0
	}
	return min(1-float64(expiry-now)/float64(s.MaxAge), 1)
}

// ReaderOffsets returns a stream's stored offsets with their names, in any order. REQUIRES: the queue is a stream.
func (m *Machine) ReaderOffsets(id entry.QueueID) (names []string, offsets []uint64) {
	for name, stored := range m.queues.find(id).stream.offsets {
		names, offsets = append(names, name), append(offsets, stored.value)
	}
	return names, offsets
}
