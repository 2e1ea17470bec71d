package streams

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/chunks"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A consumer with the argument x-stream-marks also gets marks: deliveries without a body and without
// x-stream-offset, whose headers say where the consumer is. It acks them like messages. AMQP has no other way to
// tell which offset "next" means, or whether retention or a filter has caused a gap. A mark comes:
//
//   - before the first message,
//   - after retention has removed messages that the consumer had not reached,
//   - once the consumer has passed the messages that the stream had at its start.
//
// A mark has these headers:
//
//	x-stream-id         the stream's queue id
//	x-stream-position   the offset that the consumer reads next
//	x-stream-removed    how many messages it has missed since the last mark, or since its start
//	x-stream-end        whether it has passed the messages that the stream had at its start
//	x-stream-turn       only for a consumer that stores its offset under a name: see Marks.turn
//
// For example, a stream has the offsets 100 to 499, and a consumer asks to start at 40:
//
//	event                                                        position   removed   end
//	the consumer starts                                          100        60        false
//	it wants 250 next, but retention has removed all up to 299   300        50        false
//	it has got message 499                                       500        0         true
//
// A consumer that asks for "first" misses nothing at its start, so its first mark has 0 in place of 60.

// Marks is the state of a consumer's marks. A nil value asks for none. The pump, the goroutine that reads the stream
// for the consumer, owns it. After Begin, the pump's Scanner calls Reach at each chunk, asks IsDue before each message,
// and calls Take for a mark that is due.
type Marks struct {
	fromFirst bool         // the consumer asked for the oldest message, so it has not missed older ones
	end       uint64       // the stream's next offset when the consumer started
	jumps     chunks.Jumps // no message is missed there
	located   bool         // the pump's offset is known; after a start by timestamp, only the first chunk tells it
	removed   uint64       // the missed messages since the last mark
	due       bool         // a mark is due, whatever the offset is
	ended     bool         // a mark has reported the end
	// turn is nil unless the consumer stores its offset under a name (see Bookmark). It is then that name's epoch,
	// which rises when an operator sets the offset, for example. The client sends it back when it reconnects.
	turn *int64
}

// MarksFor reads a consumer's arguments.
func MarksFor(arguments amqp.Table) *Marks {
	if arguments["x-stream-marks"] != true {
		return nil
	}
	return &Marks{fromFirst: arguments["x-stream-offset"] == "first"}
}

// Begin prepares the first mark. The start must be a result of Source.Resolve. If retention has removed the message
// at that offset, Begin moves the start to the oldest message.
//
// For a start by timestamp, the offset is not known yet. The first mark then becomes due in the first call of Reach.
func (m *Marks) Begin(ctx context.Context, s Source, start *queueargs.StreamStart) error {
	if m == nil {
		return nil
	}
	info, err := s.Leader.Stream(ctx, s.Queue.ID, "")
	m.end, m.jumps = info.Next, info.Jumps
	if start.Kind == queueargs.StartOffset {
		m.located, m.due = true, true
		if !m.fromFirst {
			m.reach(start.Offset, info.First)
		}
		start.Offset = max(start.Offset, info.First)
	}
	return err
}

// reach takes the offset that the consumer wants next, and the first offset that it really gets. A mark becomes due
// if the consumer's position was unknown so far, or if messages between the two offsets are gone.
func (m *Marks) reach(offset, first uint64) {
	switch {
	case m == nil:
	case !m.located:
		m.located, m.due = true, true
	case first > offset:
		m.removed += m.jumps.Messages(offset, first)
		m.due = true
	}
}

// isLocated reports whether the consumer has marks, and they know its offset.
func (m *Marks) isLocated() bool { return m != nil && m.located }

// IsDue reports whether a mark must precede the message at an offset.
func (m *Marks) IsDue(offset uint64) bool {
	if m == nil {
		return false
	}
	if m.due {
		return true
	}
	return m.located && !m.ended && offset >= m.end // The consumer has reached the end, and no mark has said so yet.
}

// Take returns the encoded properties of the mark for a consumer that is about to read the given offset.
func (m *Marks) Take(stream entry.QueueID, offset uint64) []byte {
	headers := amqp.Table{
		"x-stream-id": int64(stream), "x-stream-position": int64(offset), "x-stream-removed": int64(m.removed), "x-stream-end": offset >= m.end,
	}
	if m.turn != nil {
		headers["x-stream-turn"] = *m.turn
	}
	m.removed, m.due = 0, false
	m.ended = offset >= m.end
	return (&amqp.Properties{Headers: headers}).Append(nil)
}
