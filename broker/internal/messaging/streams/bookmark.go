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

// A consumer with marks may name itself in the argument x-stream-reader. It then begins after the offset that is
// stored under that name, and each ack stores an offset. A nack only gives credit. The client could instead send its
// offset in a publish, but an alarm would block that publish, and the user would need the right to write.
//
// The stored offset names the last handled message, as with the stream protocol's clients. A reader that begins
// at offset 0 has handled none, so it stores 0 minus 1, which wraps around to the largest uint64.

// Bookmark is the state of a named reader. A nil value stands for a reader without a name.
type Bookmark struct {
	name string
	// reconnects says that the client knows its place, which may be ahead of the stored offset.
	reconnects bool
	formerTurn int64           // the turn in which it has reached that place
	turn       queue.KnownTurn // set before the first delivery

	// The connection's reader owns these fields.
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
	turn, reconnects := amqp.Integer(arguments["x-stream-reconnect"])
	return &Bookmark{name: name, reconnects: reconnects, formerTurn: turn}, nil
}

// Begin changes the start, which is a result of Source.Resolve, to the message after the stored offset. A reader
// that reconnects usually keeps its own start. For a new name, Begin stores the start instead. Otherwise a reader
// that begins at "next", and fails at its first message, would skip that message after its restart.
func (b *Bookmark) Begin(ctx context.Context, s Source, marks *Marks, start *queueargs.StreamStart) error {
	if b == nil {
		return nil
	}
	info, err := s.Leader.Stream(ctx, s.Queue.ID, b.name)
	b.turn = queue.KnownTurn{Epoch: info.Turn, Own: true}
	marks.turn = new(int64(info.Turn))
	// An operator may have set the offset while the reader was disconnected, which begins a new turn. That offset
	// then wins over the reader's own.
	wasSet := info.HasOffset && int64(info.Turn) > b.formerTurn
	if err != nil || (b.reconnects && !wasSet) {
		return err
	}
	offset := start.Offset
	switch {
	case info.HasOffset:
		offset = info.Offset + 1
	case marks.fromFirst:
		offset = info.First
	case start.Kind == queueargs.StartTime:
		offset = s.locate(ctx, *start, info)
	}
	if offset > info.Next {
		const text = "reader '%s' would skip future messages: its offset %d is beyond the end of stream '%s' at %d; see mirrormq stream set-offset"
		return amqp.PreconditionFailed(text, b.name, offset, s.Queue.Name, info.Next)
	}
	*start = queueargs.StreamStart{Kind: queueargs.StartOffset, Offset: offset}
	marks.fromFirst = false
	if info.HasOffset || ctx.Err() != nil {
		return ctx.Err()
	}
	_, err = s.Leader.SubmitAndWait(ctx, queue.AppendStoreInTurn(raftgroup.TakeOps(), s.Queue.ID, b.name, offset-1, b.turn))
	return err
}

// IDOfMark returns the message id of a mark at a position. A named reader's ack stores the id as handled, but the
// message at that position is still to come. So its mark gets the offset before the position.
func (b *Bookmark) IDOfMark(position uint64) uint64 {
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
