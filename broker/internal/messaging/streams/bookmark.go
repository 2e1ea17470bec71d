package streams

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// A mark is a delivery without a message, which tells a consumer its position: see marks.go.
//
// A consumer with marks may name itself in the argument x-stream-reader. It then begins after the offset that is stored
// under that name, and each ack stores an offset. A nack stores nothing, and only gives credit. The alternative was to
// let the client store its offset with a publish. But an alarm would block that publish, and the user would need the
// right to write.
//
// The stored offset names the last handled message, as with the stream protocol's clients. A reader that has acked the
// message at offset 41 stores 41, and begins at 42 the next time. A mark at the position 42 has the id 41, so its ack
// stores the same. A reader that begins at offset 0 has handled no message, so it stores 0 minus 1, which wraps around
// to the largest uint64.
//
// The stream keeps an epoch for each name. The epoch rises when an operator sets the name's offset, or when a single
// active consumer of that name begins its turn. The stream's fields and ops call the epoch "Turn". It protects the
// operator's offset in two ways:
//
//   - Each offset that a reader stores carries the epoch at which the reader began. The stream ignores the offset if
//     the name has a later epoch.
//   - The marks tell the client the epoch, and a client that reconnects sends it back in x-stream-reconnect. If the
//     name has a later epoch by then, the stored offset wins over the client's own position.

// Bookmark is the state of a named reader, which is a consumer with x-stream-reader. A nil value stands for a reader
// without a name.
type Bookmark struct {
	name string
	// reconnects says that the client has read before, and asks to go on at its own position. That position may be
	// ahead of the stored offset.
	reconnects  bool
	formerEpoch int64           // the name's epoch when the client reached that position
	turn        queue.KnownTurn // the name's epoch at Begin; each stored offset carries it

	// The goroutine that handles the client's acks owns these fields.
	next  uint64 // the offset after the acked deliveries
	moved bool   // next is not submitted yet
}

// BookmarkFor reads a consumer's arguments.
func BookmarkFor(q *topology.Queue, arguments amqp.Table) (*Bookmark, error) {
	given, named := arguments["x-stream-reader"]
	name, _ := given.(string)
	switch {
	case !named:
		return nil, nil
	case name == "" || len(name) > queue.MaxStreamName || arguments["x-stream-marks"] != true:
		const text = "invalid arg 'x-stream-reader' for queue '%s' in vhost '%s': expected a name of 1 to %d bytes, and x-stream-marks"
		return nil, amqp.PreconditionFailed(text, q.Name, q.Vhost, queue.MaxStreamName).OfKind(amqp.KindInvalidArgument)
	}
	epoch, reconnects := amqp.Integer(arguments["x-stream-reconnect"])
	return &Bookmark{name: name, reconnects: reconnects, formerEpoch: epoch}, nil
}

// Begin decides where a named reader begins, and updates the start, which is a result of Source.Resolve:
//
//	the reader     the name has                             the reader begins
//	reconnects     a stored offset, and a later epoch       after the stored offset
//	reconnects     no stored offset, or no later epoch      at its own start, which Begin leaves as it is
//	starts anew    a stored offset                          after the stored offset
//	starts anew    no stored offset                         at its own start, which Begin stores at once
//
// Without the store in the last case, a reader that begins at "next" could skip its first message: if it failed before
// it acked that message, it would restart at a later "next". Except in the second case, Begin refuses a start beyond
// the stream's end.
func (b *Bookmark) Begin(ctx context.Context, s Source, marks *Marks, start *queueargs.StreamStart) error {
	if b == nil {
		return nil
	}
	info, err := s.Leader.Stream(ctx, s.Queue.ID, b.name)
	if err != nil {
		return err
	}
	if info.LacksRoom {
		return topology.NoRoomForOffset(s.Queue.Name, b.name, queue.MaxStreamNames)
	}
	// With the flag Own, the stream ignores all of this reader's offsets once the name has a later epoch.
	b.turn = queue.KnownTurn{Epoch: info.Turn, Own: true, OnlyRises: s.FormatLevel >= topology.RisingOffsetLevel}
	marks.turn = new(int64(info.Turn))
	wasSet := info.HasOffset && int64(info.Turn) > b.formerEpoch
	if b.reconnects && !wasSet {
		return nil
	}
	offset := offsetFor(ctx, s, info, marks, *start)
	if offset > info.Next {
		const text = "reader '%s' would skip future messages: its offset %d is beyond the end of stream '%s' at %d; see mirrormq stream set-offset"
		return amqp.PreconditionFailed(text, b.name, offset, s.Queue.Name, info.Next)
	}
	*start = queueargs.StreamStart{Kind: queueargs.StartOffset, Offset: offset}
	// The start is a fixed offset now. If retention has removed that message, a mark must report the gap.
	marks.fromFirst = false
	if err := ctx.Err(); err != nil {
		return err // Source.locate may have returned too early an offset, which must not be stored.
	}
	if info.HasOffset {
		return nil
	}
	outcome, err := s.Leader.SubmitAndWait(ctx, queue.AppendStoreInTurn(raftgroup.TakeOps(), s.Queue.ID, b.name, offset-1, b.turn))
	if len(outcome.Ops) > 0 && outcome.Ops[0].Code == queue.Full { // Another reader has taken the last place.
		return topology.NoRoomForOffset(s.Queue.Name, b.name, queue.MaxStreamNames)
	}
	return err
}

// offsetFor returns the offset after the stored one. If none is stored, it returns the offset of the reader's start.
func offsetFor(ctx context.Context, s Source, info queue.StreamInfo, marks *Marks, start queueargs.StreamStart) uint64 {
	switch {
	case info.HasOffset:
		return info.Offset + 1
	case marks.fromFirst: // The consumer has asked for the oldest message.
		return info.First
	case start.Kind == queueargs.StartTime:
		return s.locate(ctx, start, info)
	}
	return start.Offset
}

// idOfMark returns the message id of a mark at a position. A named reader's ack stores the id as handled, but the
// message at that position is still to come. So its mark gets the offset before the position.
func (b *Bookmark) idOfMark(position uint64) uint64 {
	if b == nil {
		return position
	}
	return position - 1
}

// Ack notes that a delivery was acked.
func (b *Bookmark) Ack(message entry.MessageID) {
	if b != nil && uint64(message)+1 > b.next {
		b.next, b.moved = uint64(message)+1, true
	}
}

// AppendOp appends the op that stores the offset, if that has moved.
func (b *Bookmark) AppendOp(ops []byte, stream entry.QueueID) []byte {
	if b == nil || !b.moved {
		return ops
	}
	b.moved = false
	return queue.AppendStoreInTurn(ops, stream, b.name, b.next-1, b.turn)
}
