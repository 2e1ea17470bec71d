package queue

import (
	"encoding/binary"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// This file encodes and decodes the ops, the settings and the checkpoint section of streams. doc.go has the
// layouts. An "entry" here is not a log entry, but a unit of the stream protocol: one message, or a client's batch
// of messages. An entry may have a filter value, by which readers select messages.

// MaxStreamName is the maximum size of the name of a stored offset or of a stream's producer, in bytes.
const MaxStreamName = 255

// AppendToStream appends an op that adds entries to a stream. If the producer has a name, the stream
// ignores each entry whose id is not above that producer's highest. The result is NoQueue if there is no
// such stream.
func AppendToStream(dst []byte, q entry.QueueID, producer string, entries []chunks.Published) []byte {
	return appendPublished(varint.AppendBytes(appendOp(dst, Append, q), producer), entries)
}

// appendPublished appends entries, each after its id and its filter value. The value's size is stored plus 1, so
// that 0 means no value.
func appendPublished(dst []byte, entries []chunks.Published) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(entries)))
	for _, p := range entries {
		dst = binary.AppendUvarint(dst, p.ID)
		if p.Value == nil {
			dst = append(dst, 0)
		} else {
			dst = append(binary.AppendUvarint(dst, uint64(len(p.Value))+1), p.Value...)
		}
		dst = append(dst, p.Entry...)
	}
	return dst
}

// AppendStoreOffset appends an op that stores an offset under a name.
func AppendStoreOffset(dst []byte, q entry.QueueID, name string, offset uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(appendOp(dst, StoreOffset, q), name), offset)
}

// AppendTrim appends an op that removes the segments of all streams that are too old at the batch's time.
func AppendTrim(dst []byte) []byte { return appendOp(dst, Trim, 0) }

// readStreamOp reads the fields of an op that begins with a name.
func (o *Op) readStreamOp(r *varint.Reader) {
	// o.Number gets the offset in StoreOffset and StoreInTurn. In ClaimProducer and AppendClaimed, it gets the claim:
	// the number that identifies the one client that may use the producer's name. BeginTurn and DeleteOffset have
	// only the name.
	o.name = r.Take(r.AtMost(MaxStreamName))
	switch o.Kind {
	case StoreOffset, ClaimProducer:
		o.Number = r.Uvarint()
	case StoreInTurn:
		o.Number, o.turn.Epoch = r.Uvarint(), r.Uvarint()
		r.Flags(&o.turn.Own, &o.turn.OnlyRises)
	case AppendClaimed:
		o.Number = r.Uvarint()
		o.readEntries(r)
	case Append:
		o.readEntries(r)
	}
}

// readEntries checks the entries that appendPublished wrote, and keeps their bytes for eachPublished.
func (o *Op) readEntries(r *varint.Reader) {
	// Each takes at least 6 bytes: 1 for the id, 1 for the filter value's size, and 4 for the entry's own size.
	o.entries = r.Count(6)
	rest, start := r.Rest(), r.Offset()
	for n := o.entries; n > 0 && !r.Failed(); n-- {
		readPublished(r)
	}
	if !r.Failed() {
		o.published = rest[:r.Offset()-start]
	}
}

func readPublished(r *varint.Reader) (p chunks.Published) {
	p.ID = r.Uvarint()
	if size := r.Uvarint(); size > 0 {
		p.Value = r.Take(size - 1)
	}
	var ok bool
	if p.Entry, _, ok = chunks.CutEntry(r.Rest()); !ok {
		r.Fail("entry of a stream")
	}
	r.Take(uint64(len(p.Entry)))
	return p
}

// AppendedBytes returns the size of the entries of an op Append or AppendClaimed.
func (o *Op) AppendedBytes() int { return len(o.published) }

// eachPublished yields the entries of an op Append.
func (o *Op) eachPublished(yield func(chunks.Published) bool) {
	r := varint.NewReader(o.published)
	for r.Len() > 0 {
		if !yield(readPublished(&r)) {
			return
		}
	}
}

func (s StreamSettings) append(dst []byte) []byte {
	if !s.Enabled() {
		return dst
	}
	var value []byte
	for _, n := range [...]uint64{s.SegmentBytes, s.MaxBytes, milliseconds(s.MaxAge), uint64(s.FilterBytes)} {
		value = binary.AppendUvarint(value, n)
	}
	return varint.AppendBytes(append(dst, tagStream), value)
}

func readStreamSettings(r *varint.Reader) StreamSettings {
	v := varint.NewReader(r.Bytes())
	s := StreamSettings{
		SegmentBytes: v.AtMost(MaxSegmentBytes), MaxBytes: v.Uvarint(),
		MaxAge: time.Duration(v.AtMost(maxTTLMillis)) * time.Millisecond, FilterBytes: uint8(v.AtMost(math.MaxUint8)),
	}
	if v.Failed() || v.Len() > 0 || !s.Enabled() || s.FilterBytes == 0 {
		r.Fail("settings of a stream")
	}
	return s
}

// snapshot returns a copy of the stream's state for a checkpoint or a backup. It omits the turns of single active
// consumers and the claims on producers' names, which snapshotEpochs copies. It costs O(segments + names).
func (s *streamState) snapshot() *streamState {
	return &streamState{
		Stream: chunks.Stream{Segments: slices.Clone(s.Segments), Next: s.Next, Cut: s.Cut}, lastChunk: s.lastChunk,
		jumps: s.jumps, offsets: maps.Clone(s.offsets), producers: maps.Clone(s.producers),
	}
}

func (*streamState) tag() byte { return sectionStream }

func (s *streamState) append(out *blockWriter, b []byte) []byte {
	numbers := func(all ...uint64) {
		for _, n := range all {
			b = binary.AppendUvarint(out.flush(b), n)
		}
	}
	// FirstStored is the first offset in the segments, even if an op CutStream has hidden that message.
	numbers(s.FirstStored(), s.lastChunk, uint64(len(s.Segments)))
	for _, g := range s.Segments {
		numbers(g.Next-g.First, g.Chunks, g.Bytes, uint64(g.Oldest), uint64(g.Newest))
	}
	return s.producers.append(out, s.offsets.append(out, b))
}

func (names namedNumbers) append(out *blockWriter, b []byte) []byte {
	b = binary.AppendUvarint(out.flush(b), uint64(len(names)))
	for name, n := range base.InKeyOrder(names) {
		b = varint.AppendBytes(out.flush(b), name)
		b = binary.AppendUvarint(binary.AppendUvarint(out.flush(b), n.value), n.used)
	}
	return b
}

func (names namedNumbers) restore(in *blockReader) {
	for n := in.atMost(MaxStreamNames); n > 0 && !in.failed(); n-- {
		name := string(in.take(in.atMost(MaxStreamName)))
		names[name] = namedNumber{in.uvarint(), in.uvarint()}
	}
}

func (q *queueState) restoreStream(in *blockReader) {
	s := q.stream
	if s == nil {
		in.fail("section of a stream")
		return
	}
	// s.Next begins as the first segment's first offset. Each s.Put advances it to the end of the added segment.
	s.Next, s.lastChunk = in.atMost(maxMessage), in.uvarint()
	for n := in.uvarint(); n > 0 && !in.failed(); n-- {
		g := chunks.Segment{
			First: s.Next, Next: s.Next + in.atMost(maxMessage), Chunks: in.uvarint(), Bytes: in.uvarint(),
			Oldest: int64(in.uvarint()), Newest: int64(in.uvarint()),
		}
		if g.Next == g.First || g.Next > maxMessage || g.Chunks == 0 {
			in.fail("segment")
		}
		s.Put(g)
		s.bytes += g.Bytes
	}
	s.offsets.restore(in)
	s.producers.restore(in)
}

// restoreTrimDue lowers sw.trimDue, the time of the next op Trim, to the first expiry among a stream's segments.
// Call it after all sections of the queue are read. A segment's expiry depends on its skew (the difference between
// the wall clock and the group's clock), which is in a later section than the segment.
func (sw *streamWriter) restoreTrimDue(q *queueState) {
	if q.stream == nil {
		return
	}
	for _, g := range q.stream.Segments {
		sw.trimDue = min(sw.trimDue, q.settings.Stream.expiryOf(g))
	}
}
