package gateway

import (
	"fmt"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// QueueTraffic counts what consumers did with a queue. A new leader continues counting from the
// totals that its broker has recorded.
type QueueTraffic struct {
	Delivered, DeliveredNoAck, Redelivered, Got, Acked, GotNoAck uint64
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
	QueueTraffic
}

// countFields is the number of values in the counts of one queue. Each request carries this number,
// so that a later release can add more values.
const countFields = 13

// NewCount asks for a queue's counts. The counts reflect all earlier submissions: see
// Session.AfterReadIndex.
func NewCount(q entry.QueueID) *Message {
	return &Message{Kind: MsgCount, Queue: q, numbers: []uint64{uint64(q)}, m: countFields}
}

// NewCountNow asks for the leader's current counts of queues.
func NewCountNow(queues ...entry.QueueID) *Message {
	return &Message{Kind: MsgCount, numbers: convert[uint64](queues), n: flagBits(true), m: countFields}
}

// IsCountNow reports whether m was created by NewCountNow.
func (m *Message) IsCountNow() bool { return m.Kind == MsgCount && m.flag(0) }

// NewCountReply returns a reply with the counts of queues. The error is nil or queue.ErrNoQueue.
func NewCountReply(queues []entry.QueueID, count func(entry.QueueID) QueueCounts, err error) *Message {
	m := NewReply(err)
	for _, q := range queues {
		c := count(q)
		m.numbers = append(m.numbers, c.Ready, c.Unacked, uint64(c.Consumers), c.Bytes, c.Published,
			c.Delivered, c.DeliveredNoAck, c.Redelivered, c.Got, c.Acked, c.GotNoAck, c.Number, uint64(c.Oldest))
	}
	return m
}

// Counts reads the reply to a MsgCount into the given slice, which has an element for each queue.
func (m *Message) Counts(counts []QueueCounts) error {
	if len(m.numbers) != countFields*len(counts) {
		return fmt.Errorf("%w: got %d counts for %d queues", ErrMalformed, len(m.numbers), len(counts))
	}
	for i := range counts {
		n := m.numbers[i*countFields:]
		counts[i] = QueueCounts{
			Ready: n[0], Unacked: n[1], Consumers: int(n[2]), Bytes: n[3], Published: n[4], Number: n[11], Oldest: int64(n[12]),
			QueueTraffic: QueueTraffic{Delivered: n[5], DeliveredNoAck: n[6], Redelivered: n[7], Got: n[8], Acked: n[9], GotNoAck: n[10]},
		}
	}
	return nil
}
