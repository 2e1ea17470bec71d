package queue

import (
	"encoding/binary"
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A broker that was cut off or paused submits its clients' old requests when it returns. The ops in this
// file keep those requests from changing what a successor has done.

// AppendClaimProducer appends an op that gives a producer's name to the holder of a claim, which is a number
// that no other producer uses. The result is NoQueue if there is no such stream.
func AppendClaimProducer(dst []byte, q entry.QueueID, producer string, claim uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(appendOp(dst, ClaimProducer, q), producer), claim)
}

// AppendClaimedToStream is like AppendToStream. If another claim has taken the name, the op adds nothing, and
// its result is Full. Otherwise its ids would make the stream drop the successor's messages as duplicates.
//
// The op also keeps the entries' filter values. A producer without a name uses it for that, and needs no claim.
func AppendClaimedToStream(dst []byte, q entry.QueueID, producer string, claim uint64, entries []chunks.Published) []byte {
	dst = varint.AppendBytes(appendOp(dst, AppendClaimed, q), producer)
	return appendPublished(binary.AppendUvarint(dst, claim), entries)
}

// AppendBeginTurn appends an op that begins a new turn of the single active consumers with a name. The turn's
// epoch is the index of the op's entry: see StreamInfo.Turn.
func AppendBeginTurn(dst []byte, q entry.QueueID, name string) []byte {
	return varint.AppendBytes(appendOp(dst, BeginTurn, q), name)
}

// KnownTurn is the latest turn that the sender of an offset knows.
type KnownTurn struct {
	Epoch uint64
	// Own is set if the sender is that turn's consumer. After the next turn has begun, the stream ignores its
	// offsets. Any other sender can then still raise the offset, because some clients store their offsets
	// over a second connection, which learns of no turn.
	Own bool
}

// AppendStoreInTurn is like AppendStoreOffset. Effects.StaleOffsets lists the op if the stream ignores it.
func AppendStoreInTurn(dst []byte, q entry.QueueID, name string, offset uint64, turn KnownTurn) []byte {
	dst = binary.AppendUvarint(varint.AppendBytes(appendOp(dst, StoreInTurn, q), name), offset)
	return varint.AppendFlags(binary.AppendUvarint(dst, turn.Epoch), turn.Own)
}

// StaleOffset describes an offset that a stream has ignored, because it comes from an earlier turn.
type StaleOffset struct {
	Queue  entry.QueueID
	Name   string
	Offset uint64
}

func (sw *streamWriter) storeInTurn(q *queueState, op *Op, fx *Effects) {
	s := q.stream
	stale := op.turn.Epoch < s.turns[string(op.name)].value
	if stale && (op.turn.Own || op.Number < s.offsets[string(op.name)].value) {
		fx.StaleOffsets = append(fx.StaleOffsets, StaleOffset{q.id, string(op.name), op.Number})
		return
	}
	sw.storeOffset(q, op, fx)
}

// appendRefusal returns why a stream takes nothing from an op Append or AppendClaimed, or OK. The queue may
// be nil. The repetition of an op may be refused although the op was stored; its producer then sends it again.
func appendRefusal(q *queueState, op *Op) Code {
	if q == nil || q.stream == nil {
		return NoQueue
	}
	if op.Kind == AppendClaimed {
		if claim, known := q.stream.claims[string(op.name)]; known && claim.value != op.Number {
			return Full
		}
	}
	return OK
}

// streamEpochsSection holds the part of a stream's state that release 0.4.0 doesn't know.
type streamEpochsSection struct {
	turns, claims namedNumbers
	skews         []int64 // of the segments
}

// snapshotEpochs returns nil unless an op of format level 5 has changed the stream.
func (s *streamState) snapshotEpochs() *streamEpochsSection {
	image := &streamEpochsSection{turns: maps.Clone(s.turns), claims: maps.Clone(s.claims)}
	needed := len(s.turns)+len(s.claims) > 0
	for _, g := range s.Segments {
		image.skews = append(image.skews, g.Skew)
		needed = needed || g.Skew != 0
	}
	if !needed {
		return nil
	}
	return image
}

func (*streamEpochsSection) tag() byte { return sectionStreamEpochs }

func (s *streamEpochsSection) append(out *blockWriter, b []byte) []byte {
	b = s.claims.append(out, s.turns.append(out, b))
	for _, skew := range s.skews {
		b = binary.AppendVarint(out.flush(b), skew)
	}
	return b
}

func (q *queueState) restoreStreamEpochs(in *blockReader) {
	s := q.stream
	if s == nil {
		in.fail("section of a stream")
		return
	}
	s.turns.restore(in)
	s.claims.restore(in)
	for i := range s.Segments {
		s.Segments[i].Skew = decodeZigzag(in.atMost(2 * maxSkew))
	}
}
