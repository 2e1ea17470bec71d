package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// JumpStreams makes the offsets of the streams among some queues jump: see chunks.JumpSize. It returns the changes for their
// files. No op records a jump, so only a group's last replica may call it, between two entries. The checkpoint then
// needs format level 8.
func JumpStreams(m *Machine, queues []entry.QueueID) []chunks.Change {
	var fx Effects
	for _, id := range queues {
		if q := m.queues.find(id); q != nil && q.stream != nil {
			jump(q, chunks.JumpSize, &fx)
		}
	}
	return fx.Streams
}

// AddLostStream creates an empty stream, unless the group has it. A recovery calls it before JumpStreams, under the same
// conditions, for a stream whose creation the last replica has missed.
func AddLostStream(m *Machine, id entry.QueueID, s Settings) {
	if m.queues.find(id) == nil {
		m.queues.add(id, s)
	}
}

// hasOnlyJumped reports whether a stream has jumps, and has never had a message.
func (s *streamState) hasOnlyJumped() bool { return s.jumps != "" && s.jumps.Messages(0, s.Next) == 0 }

// jump leaves out a stream's next offsets. The jump's chunk joins the last segment, even if that is full, and has the
// time of the chunk before it. So a jump neither makes retention remove a message, nor keeps one longer.
func jump(q *queueState, size uint32, fx *Effects) {
	s := q.stream
	s.jumps = s.jumps.With(s.Next, s.Next+uint64(size))
	if len(s.Segments) == 0 {
		s.Next += uint64(size)
		return
	}
	addChunk(q, chunks.Jump(s.Next, size, s.newest()), s.Segments[len(s.Segments)-1], fx)
}

// jumpsSection is the checkpoint section for a stream's jumps.
type jumpsSection chunks.Jumps

func (jumpsSection) tag() byte { return sectionStreamJumps }

func (s jumpsSection) append(out *blockWriter, b []byte) []byte {
	jumps := chunks.Jumps(s)
	b = binary.AppendUvarint(out.flush(b), uint64(jumps.Len()))
	for first, next := range jumps.All() {
		b = binary.AppendUvarint(binary.AppendUvarint(out.flush(b), first), next)
	}
	return b
}

func restoreJumps(q *queueState, in *blockReader) {
	s, n := q.stream, in.uvarint()
	if s == nil || n == 0 {
		in.fail("section of a stream")
		return
	}
	for end := uint64(0); n > 0 && !in.failed(); n-- {
		first, next := in.atMost(s.Next), in.atMost(s.Next)
		if first < end || next <= first {
			in.fail("jump of a stream")
		}
		s.jumps, end = s.jumps.With(first, next), next
	}
}
