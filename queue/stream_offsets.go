package queue

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file handles the offsets that a stream's readers store under their names, and the op CutStream, which
// removes a stream's oldest messages.

// Names returns a stream's stored offsets and then its producers' highest message ids, each in the order of
// their names. It costs O(names × log names). REQUIRES: the queue is a stream.
func (ss Streams) Names(id entry.QueueID) []chunks.Named {
	return ss.queues.find(id).stream.names()
}

func (s *streamState) names() (all []chunks.Named) {
	for name, n := range base.InKeyOrder(s.offsets) {
		all = append(all, chunks.Named{Name: name, Value: n.value})
	}
	for name, n := range base.InKeyOrder(s.producers) {
		all = append(all, chunks.Named{Producer: true, Name: name, Value: n.value})
	}
	return all
}

// ForgottenOffsets names the offsets that a stream has dropped, least recently stored first. A stream stores offsets
// under at most MaxStreamNames names. Without Settings.Revised, it drops the oldest ones to make room for a new name.
type ForgottenOffsets struct {
	Queue entry.QueueID
	Names []string
}

// lacksRoomFor reports whether a stream refuses an offset under this name. To forget another name instead would make
// that name's reader skip messages.
func lacksRoomFor(q *queueState, name []byte) bool {
	if !q.settings.Revised || len(q.stream.offsets) < MaxStreamNames {
		return false
	}
	_, known := q.stream.offsets[string(name)]
	return !known
}

// storeOffset stores the offset op.Number under the op's name. The result is Full if the stream lacks room.
func (sw *streamWriter) storeOffset(ordinal int, q *queueState, op *Op, fx *Effects) {
	if lacksRoomFor(q, op.name) {
		sw.sessions.refuse(ordinal, op, Full, fx)
		fx.RefusedOffsets = append(fx.RefusedOffsets, StaleOffset{q.id, string(op.name), op.Number})
		return
	}
	if names := q.stream.offsets.set(op.name, namedNumber{op.Number, sw.current.index}); names != nil {
		fx.ForgottenOffsets = append(fx.ForgottenOffsets, ForgottenOffsets{q.id, names})
	}
}

// AppendDeleteOffset appends an op that forgets the offset that is stored under a name.
func AppendDeleteOffset(dst []byte, q entry.QueueID, name string) []byte {
	return varint.AppendBytes(appendOp(dst, DeleteOffset, q), name)
}

// AppendCutStream appends an op that removes a stream's messages before an offset, and counts them as purged.
// It changes nothing if the stream has not reached that offset.
func AppendCutStream(dst []byte, q entry.QueueID, offset uint64) []byte {
	return binary.AppendUvarint(appendOp(dst, CutStream, q), offset)
}

// cutStream applies the op CutStream. It removes only whole segments, and hides the remaining messages before the offset.
// Shortening a segment would move its chunks, which must have the same place in all replicas.
func (q *queueState) cutStream(offset uint64, fx *Effects) {
	s := q.stream
	if offset <= s.First() || offset > s.Next {
		return
	}
	offset = s.jumps.Skip(offset) // A part of a jump would read as lost messages.
	fx.noteRemoved(q.id, figures.Purged, s.jumps.Messages(s.First(), offset))
	s.Cut = offset
	fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id, Cut: offset})
	for len(s.Segments) > 0 && s.Segments[0].Next <= offset {
		s.bytes -= s.Segments[0].Bytes
		// A change with a segment and no chunk deletes that segment's files.
		fx.Streams = append(fx.Streams, chunks.Change{Queue: q.id, Segment: s.Segments[0]})
		s.Segments = s.Segments[1:]
	}
}

// streamCutSection is the checkpoint section for the offset of the latest op CutStream, before which messages are
// hidden.
type streamCutSection uint64

func (streamCutSection) tag() byte { return sectionStreamCut }

func (s streamCutSection) append(out *blockWriter, b []byte) []byte {
	return binary.AppendUvarint(out.flush(b), uint64(s))
}

func (q *queueState) restoreCut(in *blockReader) {
	s := q.stream
	if s == nil {
		in.fail("section of a stream")
		return
	}
	s.Cut = in.atMost(s.Next)
	if s.Cut == 0 || (len(s.Segments) > 0 && s.Segments[0].Next <= s.Cut) {
		in.fail("cut of a stream")
	}
}
