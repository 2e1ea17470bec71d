package queue

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// The group's clock measures elapsed time, and decides on retention. But readers search by the wall clock, so
// a chunk carries the leader's wall-clock time. The difference between the two clocks is called the skew:
//
//	skew = wall clock - group's clock
//
// So the skew rises when the wall clock steps forward, and falls when it steps back.
//
// All chunks of a segment have one skew, and their times never fall. When the wall clock steps, a new segment
// begins. Its times may then be below those of earlier segments.

const (
	// ClockStep is the change of the skew that counts as a step of the wall clock. Chunks ignore smaller ones.
	ClockStep = time.Second
	// maxSkew is a century in milliseconds. It keeps all sums of times within an int64 of nanoseconds.
	maxSkew = 100 * 365 * 24 * 3600 * 1000
)

// AppendWallClock appends an op that says by how much the wall clock is ahead of the batch's time. It applies
// to the rest of its entry. Without the op, the skew is 0.
func AppendWallClock(dst []byte, skew time.Duration) []byte {
	return binary.AppendVarint(appendOp(dst, WallClock, 0), min(max(skew.Milliseconds(), -maxSkew), maxSkew))
}

// isStep reports whether a change of the skew, in milliseconds, is a step.
func isStep(change int64) bool { return max(change, -change) >= ClockStep.Milliseconds() }

// skewOf returns the skew of a stream's next chunk. sw.skew is the skew of the log entry that is being applied. The
// chunk keeps the last segment's skew unless the two differ by a step.
func (sw *streamWriter) skewOf(s *streamState) int64 {
	if n := len(s.Segments); n > 0 && !isStep(sw.skew-s.Segments[n-1].Skew) {
		return s.Segments[n-1].Skew
	}
	return sw.skew
}

// chunkTime returns the time of a stream's next chunk, in milliseconds.
func (sw *streamWriter) chunkTime(s *streamState) int64 {
	skew, lowest := sw.skewOf(s), int64(0)
	if n := len(s.Segments); n > 0 && s.Segments[n-1].Skew == skew {
		lowest = s.newest() // A restored chunk may be newer than the clock.
	}
	return max(sw.current.now/int64(time.Millisecond)+skew, lowest)
}

// expiryOf returns when all messages of a segment are too old, in nanoseconds on the group's clock.
func (s StreamSettings) expiryOf(g chunks.Segment) int64 { return s.expiry(g.Newest - g.Skew) }

// Search tells a reader where to find a stream's first chunk that is not older than "since". It returns the first
// offset of that chunk's segment, and the lowest chunk time to accept from there on. The caller puts both into a
// chunks.Query. If there is no such chunk, Search returns the stream's next offset and 0. "wall" and "now" are the
// present on the wall clock and on the group's clock. All times are in Unix milliseconds.
//
// If the wall clock has stepped back, the earlier chunks count as older by that step. For example, the clock is set
// back from 12:10 to 12:00. A chunk with the time 12:05 is then five minutes old, so it counts as 11:55, and a
// search since 11:59 skips it.
//
// Search costs O(segments). REQUIRES: the queue is a stream.
func (ss Streams) Search(id entry.QueueID, since, wall, now int64) (offset uint64, chunkTime int64) {
	s := ss.queues.find(id).stream
	since = min(since, math.MaxInt64/2) // This keeps the sum below from overflowing.
	offset = s.Next

	var steps clockSteps                                    // the steps between the segment g and the present
	newer := chunks.Segment{Oldest: wall, Skew: wall - now} // the segment after g; at first, the present
	for _, g := range slices.Backward(s.Segments) {
		steps.add(g, newer)
		// "wanted" is "since" as the wall clock of g's time would have shown it. The oldest segment that matches wins.
		if wanted := since + steps.netBack(); g.Newest >= wanted {
			offset, chunkTime = g.First, wanted
		}
		newer = g
	}
	return offset, chunkTime
}

// clockSteps adds up how far the wall clock has stepped in each direction, in milliseconds. Neither sum is negative.
type clockSteps struct{ forward, back int64 }

// add adds the step between two consecutive segments, if there was one.
func (s *clockSteps) add(older, newer chunks.Segment) {
	switch {
	case steppedForward(older, newer):
		s.forward += newer.Skew - older.Skew
	case steppedBack(older, newer):
		s.back += older.Skew - newer.Skew
	}
}

// netBack returns how far the steps together have set the clock back, or 0 if they have not. So a wrong step and its
// correction cancel out.
func (s *clockSteps) netBack() int64 { return max(s.back-s.forward, 0) }

// steppedForward reports whether the wall clock has stepped forward between two consecutive segments.
func steppedForward(older, newer chunks.Segment) bool {
	return newer.Skew-older.Skew >= ClockStep.Milliseconds()
}

// steppedBack reports whether the wall clock has visibly stepped back between two consecutive segments.
//
// A fall of the skew alone doesn't prove that. The skew also falls if the group's clock jumps forward to the wall
// clock, as it may after a restart of all brokers. The segments' times are then still in order, and need no correction.
func steppedBack(older, newer chunks.Segment) bool {
	skewFell := older.Skew-newer.Skew >= ClockStep.Milliseconds()
	timesRanBackwards := newer.Oldest < older.Newest
	return skewFell && timesRanBackwards
}
