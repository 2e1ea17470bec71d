package queue

import (
	"encoding/binary"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// This file lists streams for a backup, and restores them. A backup holds a stream as a series of parts
// (chunks.Part). Each part has consecutive chunks of messages, and the last part has the readers' stored offsets
// and the producers' highest ids.

// AppendRestoreStream appends an op that adds one part of a backup to a stream. The messages keep their offsets and
// times. The op is refused unless the stream's next offset is the expected one. So it is harmless when it is repeated,
// and never removes a message that a client has published. A refused op changes nothing, and has the result code Full,
// whatever the reason.
func AppendRestoreStream(dst []byte, to entry.QueueID, expected uint64, p *chunks.Part) []byte {
	return p.AppendFields(binary.AppendUvarint(appendOp(dst, RestoreStream, to), expected))
}

// applyPart applies the op RestoreStream. op.Number is the expected next offset. The op is also refused if the part
// would make the stream's offsets or times go backwards.
func (sw *streamWriter) applyPart(ordinal int, q *queueState, op *Op, fx *Effects) {
	// Finish the chunk of the entry's earlier publishes, so that the stream's next offset includes them.
	sw.seal(q, fx)
	s, p := q.stream, op.part
	// A recovery may have emptied the stream, and the backup then brings back its former offsets.
	if op.Number == 0 && s.hasOnlyJumped() {
		s.Stream, s.jumps = chunks.Stream{}, ""
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id})
	}
	if s.Next != op.Number || p.First < s.Next || p.Next > maxMessage || (len(p.Chunks) > 0 && chunks.Chunk(p.Chunks).Time() < s.newest()) {
		sw.sessions.refuse(ordinal, op, Full, fx)
		return
	}
	// A gap before the part means that retention had removed all earlier messages from the original stream. So
	// remove the segments that were restored so far. A change with a segment and no chunk deletes that segment.
	if p.First > s.Next {
		for _, g := range s.Segments {
			fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id, Segment: g})
		}
		s.Stream, s.bytes = chunks.Stream{Next: p.First}, 0
	}
	for c, rest := chunks.Chunk(nil), p.Chunks; len(rest) > 0; {
		c, rest = chunks.Split(rest)
		if c.IsJump() && q.settings.Revised {
			jump(q, c.Records(), fx)
		} else {
			sw.place(q, slices.Clone(c), fx) // Copy the chunk, because the caller of Apply keeps it.
		}
	}
	for _, n := range p.Names {
		names := s.offsets
		if n.Producer {
			names = s.producers
		}
		names.set([]byte(n.Name), namedNumber{n.Value, sw.current.index})
	}
}

// BackloggedStream describes a stream for a backup.
type BackloggedStream struct {
	First uint64      // the offset of the oldest message
	Last  chunks.Part // the stream's last part, which has no chunks, but the stored offsets and the producers
}

// Streams returns the streams. Backlog.Next doesn't return their messages, because those are not in the log.
func (b *Backlog) Streams() []BackloggedStream { return b.streams.list }

func (b *Backlog) addStream(q *queueImage) {
	for _, section := range q.sections {
		if s, isStream := section.(*streamState); isStream {
			b.streams.add(q.id, s)
		}
	}
}

// backloggedStreams lists the streams of a backlog, and counts their messages.
type backloggedStreams struct {
	list []BackloggedStream
	totals
}

func (b *backloggedStreams) add(id entry.QueueID, s *streamState) {
	last := chunks.Part{Queue: id, First: s.Next, Next: s.Next, Names: s.names()}
	b.messages += s.jumps.Messages(s.First(), s.Next)
	for _, g := range s.Segments {
		b.bytes += g.Bytes
	}
	b.list = append(b.list, BackloggedStream{s.First(), last})
}
