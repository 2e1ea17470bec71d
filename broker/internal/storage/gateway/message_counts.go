package gateway

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
)

// QueueTraffic counts what consumers did with a queue. A new leader continues counting from the
// totals that its broker has recorded.
type QueueTraffic struct {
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
	// Number distinguishes the queue from earlier queues with the same id in this group. The field is
	// set from format level 1 on.
	Number uint64
	// Oldest is when the oldest message arrived, in Unix nanoseconds; 0 if unknown.
	Oldest int64
	// Delayed counts the messages that wait for their time or for a retry. They are neither ready nor
	// unacked. DueIn is the time until the first of them is due.
	Delayed uint64
	DueIn   time.Duration
	// HeldKeys counts the keys that consumers hold, in a queue that is ordered by key.
	HeldKeys uint64
	// ExtraMemory is the memory of deduplication keys, paused retries and the keys of an ordered queue, in bytes.
	ExtraMemory uint64
	// GetsDeadLetters is set if the queue has ever received a dead letter.
	GetsDeadLetters bool
	// FirstOffset and Segments describe a stream, whose retained messages count as ready.
	FirstOffset, Segments uint64
	QueueTraffic
}

// Messages returns the number of ready, unacked and delayed messages.
func (c *QueueCounts) Messages() uint64 { return c.Ready + c.Unacked + c.Delayed }

// countFields is the number of values in the counts of one queue. Release 0.2.0 knows only the first
// minCountFields, and release 0.3.0 the first fieldsWithoutReasons. Each request says how many values
// its sender knows, and the reply has no more.
const countFields, minCountFields, fieldsWithoutReasons = 41, 13, 20

// The values of figures.Removed and figures.Discarded begin at these indexes. ExtraMemory, a
// stream's values and GotNothing follow them. Release 0.5.0 knows all but the last.
const removedAt, discardedAt, extraMemoryAt = 22, 32, 37

// NewCount asks for a queue's counts. The counts reflect all earlier submissions: see
// Session.AfterReadIndex.
func NewCount(q entry.QueueID) *Message {
	return &Message{Kind: MsgCount, Queue: q, numbers: []uint64{uint64(q)}, m: countFields}
}

// Reading says how a client's declaration wants a queue's counts to be read. The leader may always read
// them strictly, and release 0.3.0 does. The values are flags of a MsgCount.
type Reading uint64

const (
	// Strict is the reading of NewCount. Use it for every answer that may lead to a deletion.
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

// Reading returns the reading of a MsgCount.
func (m *Message) Reading() Reading { return Reading(m.n) & Forecast }

// NewCountNow asks for the leader's current counts of queues.
func NewCountNow(queues ...entry.QueueID) *Message {
	return &Message{Kind: MsgCount, numbers: convert[uint64](queues), n: flagBits(true), m: countFields}
}

// IsCountNow reports whether m was created by NewCountNow.
func (m *Message) IsCountNow() bool { return m.Kind == MsgCount && m.flag(0) }

// NewCountReply returns the reply to a MsgCount. The error is nil or queue.ErrNoQueue.
func NewCountReply(request *Message, count func(entry.QueueID) QueueCounts, err error) *Message {
	m, fields := NewReply(err), min(max(request.m, minCountFields), countFields)
	m.numbers = slices.Grow(m.numbers, len(request.numbers)*int(fields))
	for _, q := range request.Queues() {
		c := count(q)
		all := [countFields]uint64{
			c.Ready, c.Unacked, uint64(c.Consumers), c.Bytes, c.Published,
			c.Delivered, c.DeliveredNoAck, c.Redelivered, c.Got, c.Acked, c.GotNoAck, c.Number, uint64(c.Oldest),
			c.Delayed, uint64(c.DueIn), c.Deduplicated, c.Retried, c.ConsumerTimeouts, c.HeldKeys, c.OverDeliveryLimit,
			flagBits(c.GetsDeadLetters), c.DeadLettered, extraMemoryAt: c.ExtraMemory, c.FirstOffset, c.Segments, c.GotNothing,
		}
		copy(all[removedAt:discardedAt], c.Removed[:])
		copy(all[discardedAt:], c.Discarded[:])
		m.numbers = append(m.numbers, all[:fields]...)
	}
	return m
}

// Counts reads the reply to a MsgCount into the given slice, which has an element for each queue.
// The values that an older leader does not know are 0.
func (m *Message) Counts(counts []QueueCounts) error {
	fields := max(len(m.numbers)/max(len(counts), 1), minCountFields)
	if len(m.numbers) != fields*len(counts) {
		return fmt.Errorf("%w: got %d counts for %d queues", ErrMalformed, len(m.numbers), len(counts))
	}
	for i := range counts {
		var n [countFields]uint64
		copy(n[:], m.numbers[i*fields:][:fields])
		counts[i] = QueueCounts{
			Ready: n[0], Unacked: n[1], Consumers: int(n[2]), Bytes: n[3], Published: n[4], Number: n[11], Oldest: int64(n[12]),
			Delayed: n[13], DueIn: time.Duration(n[14]), HeldKeys: n[18], GetsDeadLetters: n[20] != 0, ExtraMemory: n[extraMemoryAt],
			FirstOffset: n[extraMemoryAt+1], Segments: n[extraMemoryAt+2],
			QueueTraffic: QueueTraffic{
				Delivered: n[5], DeliveredNoAck: n[6], Redelivered: n[7], Got: n[8], Acked: n[9], GotNoAck: n[10],
				GotNothing: n[extraMemoryAt+3],
				Events: figures.Events{
					Deduplicated: n[15], Retried: n[16], ConsumerTimeouts: n[17], OverDeliveryLimit: n[19],
					Removed: figures.Removed(n[removedAt:]), Fates: figures.Fates{DeadLettered: n[21], Discarded: figures.Discarded(n[discardedAt:])},
				},
			},
		}
		c := &counts[i]
		if fields == fieldsWithoutReasons { // The older counts tell four of the reasons.
			c.Removed = figures.Removed{
				figures.Acked: c.Acked, figures.TakenWithoutAck: c.DeliveredNoAck + c.GotNoAck,
				figures.OverDeliveryLimit: c.OverDeliveryLimit, figures.Duplicate: c.Deduplicated,
			}
		}
	}
	return nil
}
