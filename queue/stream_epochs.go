package queue

import (
	"encoding/binary"
	"maps"

	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// A broker that was cut off or paused submits its clients' old requests when it is back in contact. By then, a
// successor may have replaced such a client of a stream. The ops in this file protect the successor in two ways.
//
// A named producer first claims its name with a unique number, its claim. The stream then refuses messages that
// come with another claim.
//
// A single active consumer first begins a turn, which gets a growing number, its epoch. The stream then keeps
// offsets from earlier turns from overwriting the successor's offset.

// AppendClaimProducer appends an op that makes the given claim the only valid one for a producer's name. The result
// is NoQueue if there is no such stream.
func AppendClaimProducer(dst []byte, q entry.QueueID, producer string, claim uint64) []byte {
	return binary.AppendUvarint(varint.AppendBytes(appendOp(dst, ClaimProducer, q), producer), claim)
}

// AppendClaimedToStream appends an op that adds messages to a stream, as AppendToStream does. If the producer's
// name has another claim by now, the op adds nothing, and its result is Full, because this refusal has no code of
// its own. Without that check, the old producer's message ids would make the stream drop the successor's messages
// as duplicates.
//
// The op has a second purpose. A message may have a filter value, by which readers select messages. The op Append
// only adds that value to a summary for the whole chunk, while this op also stores the value itself in the chunk. To
// get its values stored, a producer without a name uses this op too. It needs no claim.
func AppendClaimedToStream(dst []byte, q entry.QueueID, producer string, claim uint64, entries []chunks.Published) []byte {
	dst = varint.AppendBytes(appendOp(dst, AppendClaimed, q), producer)
	return appendPublished(binary.AppendUvarint(dst, claim), entries)
}

// AppendBeginTurn appends an op that begins a new turn among the consumers that share the given name, of which only
// one reads at a time. The turn's epoch is the index of the op's entry: see StreamInfo.Turn.
func AppendBeginTurn(dst []byte, q entry.QueueID, name string) []byte {
	return varint.AppendBytes(appendOp(dst, BeginTurn, q), name)
}

// KnownTurn is the latest turn that the sender of an offset knows.
type KnownTurn struct {
	Epoch uint64
	// Own is set if the sender is that turn's consumer. Once a later turn has begun, the stream ignores all offsets
	// from that consumer. If Own is not set, an offset with an outdated epoch is ignored only if it would lower the
	// stored offset. The reason is that some clients store their offsets over a second connection, which is not
	// told of new turns.
	Own bool
	// OnlyRises makes the stream also ignore a lower offset of the same turn. A reader that reconnects stays in its
	// turn, and its former broker may wake up later with old acks. Brokers understand it from format level 8 on.
	OnlyRises bool
}

// AppendStoreInTurn is like AppendStoreOffset. Effects.StaleOffsets lists the op if the stream ignores it.
func AppendStoreInTurn(dst []byte, q entry.QueueID, name string, offset uint64, turn KnownTurn) []byte {
	dst = binary.AppendUvarint(varint.AppendBytes(appendOp(dst, StoreInTurn, q), name), offset)
	return varint.AppendFlags(binary.AppendUvarint(dst, turn.Epoch), turn.Own, turn.OnlyRises)
}

// StaleOffset describes an offset that a stream has not stored.
type StaleOffset struct {
	Queue  entry.QueueID
	Name   string
	Offset uint64
}

// storeInTurn applies the op StoreInTurn by the rules at KnownTurn.Own. op.Number is the offset.
func (sw *streamWriter) storeInTurn(ordinal int, q *queueState, op *Op, fx *Effects) {
	s := q.stream
	stale := op.turn.Epoch < s.turns[string(op.name)].value
	if stale && (op.turn.Own || op.Number < s.offsets[string(op.name)].value) {
		fx.StaleOffsets = append(fx.StaleOffsets, StaleOffset{q.id, string(op.name), op.Number})
		return
	}
	// The offset before the first message is the largest number, so compare the offsets that follow.
	if stored, has := s.offsets[string(op.name)]; has && op.turn.OnlyRises && op.Number+1 < stored.value+1 {
		return
	}
	sw.storeOffset(ordinal, q, op, fx)
}

// appendRefusal returns why a stream takes nothing from an op Append or AppendClaimed, or OK. The queue may be nil.
//
// The function also gives the result for a repeated submission, and judges that by the stream's present state. If
// another client has claimed the name meanwhile, the result is a refusal although the first submission stored the
// messages. The producer then sends them again.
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

// streamEpochsSection is the checkpoint section for the stream state that needs format level 5.
type streamEpochsSection struct {
	turns, claims namedNumbers
	skews         []int64 // for each segment, the wall clock's lead over the group's clock: see stream_time.go
}

// snapshotEpochs returns the section, or nil if the stream has no turns, no claims and no skew other than 0.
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
