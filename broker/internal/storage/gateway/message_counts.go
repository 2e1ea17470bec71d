package gateway

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// QueueTraffic counts what consumers did with a queue. A new leader doesn't start at zero: it continues from the
// totals that its own broker has recorded from former leaders.
type QueueTraffic struct {
	// Got, GotNoAck and GotNothing count the answers to basic.get.
	Delivered, DeliveredNoAck, Redelivered, Got, Acked, GotNoAck, GotNothing uint64
	figures.Events
}

// QueueCounts holds a queue's numbers of ready messages, unacked messages and consumers, and its
// traffic.
type QueueCounts struct {
	Ready, Unacked uint64
	Consumers      int
	Bytes          uint64
	Published      uint64
	// Number identifies the relocation that brought the queue to this group, and is 0 if the queue was created here.
	// A queue that leaves and comes back keeps its id, but gets another Number.
	Number uint64
	// Oldest is when the oldest message arrived, in Unix nanoseconds; 0 if unknown.
	Oldest int64
	// Delayed counts the messages that wait for their time or for a retry. They are neither ready nor
	// unacked. DueIn is the time until the first of them is due.
	Delayed uint64
	DueIn   time.Duration
	// GetsDeadLetters is set if the queue has ever received a dead letter.
	GetsDeadLetters bool
	// FirstOffset and Segments describe a stream, whose retained messages count as ready. SkippedOffsets counts the
	// offsets from FirstOffset on that belong to jumps.
	FirstOffset, Segments, SkippedOffsets uint64
	figures.Gauges
	QueueTraffic
}

// Messages returns the number of ready, unacked and delayed messages.
func (c *QueueCounts) Messages() uint64 { return c.Ready + c.Unacked + c.Delayed }

// NextOffset returns the offset of a stream's next message.
func (c *QueueCounts) NextOffset() uint64 { return c.FirstOffset + c.Ready + c.SkippedOffsets }

// countFields is the number of values in the counts of one queue. Each request says how many values its sender knows,
// and the reply has no more.
const countFields = 45

// fields lists the counts in their order on the wire. Add a new one at the end, and raise countFields.
func (c *QueueCounts) fields() [countFields]any {
	removed, discarded := &c.Removed, &c.Discarded
	return [...]any{
		&c.Ready, &c.Unacked, &c.Consumers, &c.Bytes, &c.Published,
		&c.Delivered, &c.DeliveredNoAck, &c.Redelivered, &c.Got, &c.Acked, &c.GotNoAck, &c.Number, &c.Oldest,
		&c.Delayed, (*int64)(&c.DueIn), &c.Deduplicated, &c.Retried, &c.ConsumerTimeouts, &c.HeldKeys, &c.OverDeliveryLimit,
		&c.GetsDeadLetters, &c.DeadLettered,
		&removed[figures.Acked], &removed[figures.TakenWithoutAck], &removed[figures.Rejected], &removed[figures.Expired],
		&removed[figures.OverLengthLimit], &removed[figures.OverDeliveryLimit], &removed[figures.Purged],
		&removed[figures.Moved], &removed[figures.Duplicate], &removed[figures.Refused],
		&discarded[figures.NoDeadLetterExchange], &discarded[figures.NoSuchExchange], &discarded[figures.NoRoute],
		&discarded[figures.Cycle], &discarded[figures.TargetFull],
		&c.ExtraMemory, &c.FirstOffset, &c.Segments,
		&c.GotNothing, &c.DeduplicationKeys,
		(*uint64)(&c.WaitsFor),
		// Release 0.7.0 lacks these:
		&c.SkippedOffsets, &removed[figures.Damaged],
	}
}

// encodeCount returns the value of one of QueueCounts.fields.
func encodeCount(field any) uint64 {
	switch field := field.(type) {
	case *int:
		return uint64(*field)
	case *int64:
		return uint64(*field)
	case *bool:
		return flagBits(*field)
	}
	return *field.(*uint64)
}

// decodeCount undoes encodeCount.
func decodeCount(field any, n uint64) {
	switch typed := field.(type) {
	case *int:
		*typed = int(n)
	case *int64:
		*typed = int64(n)
	case *bool:
		*typed = n != 0
	default:
		*field.(*uint64) = n
	}
}

// NewCount asks for a queue's counts. The counts reflect all earlier submissions: see
// Session.AfterReadIndex.
func NewCount(q entry.QueueID) *Message {
	return &Message{Kind: MsgCount, Queue: q, numbers: []uint64{uint64(q)}, m: countFields}
}

// Reading says what the leader must wait for before it reads a queue's counts. The leader may treat any Reading as
// Strict. A Reading travels in the bits 1 and 2 of Message.n, because NewCountNow uses bit 0.
type Reading uint64

const (
	// Strict makes the leader confirm its leadership and apply all earlier submissions. NewCount asks for that. Use
	// it for every answer that may lead to a deletion.
	Strict Reading = 0
	// Leased lets the leader rely on its read lease. The counts still reflect all earlier submissions.
	Leased Reading = 1 << 1
	// Forecast is like Leased, but the leader need not wait for the commit of earlier publishes. It
	// counts them as ready instead.
	Forecast Reading = Leased | 1<<2
)

// NewCountAs is like NewCount, with the given reading.
func NewCountAs(q entry.QueueID, r Reading) *Message {
	m := NewCount(q)
	m.n = uint64(r)
	return m
}

// Reading returns the reading of a MsgCount. Forecast includes the bit of Leased, so it serves as the mask.
func (m *Message) Reading() Reading { return Reading(m.n) & Forecast }

// NewCountNow asks for the counts of queues as the leader has them now. Unlike NewCount, it waits for nothing, so
// the counts may be stale. It is meant for monitoring.
func NewCountNow(queues ...entry.QueueID) *Message {
	return &Message{Kind: MsgCount, numbers: convert[uint64](queues), n: flagBits(true), m: countFields}
}

// IsCountNow reports whether m was created by NewCountNow.
func (m *Message) IsCountNow() bool { return m.Kind == MsgCount && m.flag(0) }

// NewCountReply returns the reply to a MsgCount. The error is nil or queue.ErrNoQueue.
func NewCountReply(request *Message, count func(entry.QueueID) QueueCounts, err error) *Message {
	m := NewReply(err)
	// request.m is the number of values that the sender knows for each queue.
	perQueue := min(request.m, countFields)
	m.numbers = slices.Grow(m.numbers, len(request.numbers)*int(perQueue))
	for _, q := range request.Queues() {
		c := count(q)
		all := c.fields()
		for _, field := range all[:perQueue] {
			m.numbers = append(m.numbers, encodeCount(field))
		}
	}
	return m
}

// Counts reads the reply to a MsgCount into the given slice, which has an element for each queue.
// The values that an older leader does not know are 0.
func (m *Message) Counts(counts []QueueCounts) error {
	// The reply doesn't say how many values it has for each queue, so derive that from its length.
	perQueue := max(len(m.numbers)/max(len(counts), 1), 1)
	if len(m.numbers) != perQueue*len(counts) {
		return fmt.Errorf("%w: got %d counts for %d queues", ErrMalformed, len(m.numbers), len(counts))
	}
	for i := range counts {
		c := &counts[i]
		*c = QueueCounts{}
		all := c.fields()
		for at, field := range all[:min(perQueue, countFields)] {
			decodeCount(field, m.numbers[i*perQueue+at])
		}
	}
	return nil
}
