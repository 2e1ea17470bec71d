package gateway

import (
	"context"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file has the calls with which relocations and restores take delayed messages along. Brokers
// answer them from format level 3 on.

// MaxDelayed is the maximum number of messages in the reply to a MsgDelayed.
const MaxDelayed = 1024

// delayedFields is the number of values that describe one message in that reply.
const delayedFields = 8

// NewDelayed asks for the group's time, and for the delayed messages that a relocated queue has left in this group.
// The list starts at the given message id.
//
// The argument "number" is the queue's QueueCounts.Number. A queue that leaves a group and comes back keeps its id,
// but gets another number. So a late request from an earlier relocation doesn't match, and gets no messages.
func NewDelayed(q entry.QueueID, number uint64, from entry.MessageID) *Message {
	return &Message{Kind: MsgDelayed, Queue: q, m: number, n: uint64(from)}
}

// Delayed reads a MsgDelayed.
func (m *Message) Delayed() (number uint64, from entry.MessageID) {
	return m.m, entry.MessageID(m.n)
}

// NewDelayedReply answers a MsgDelayed. The argument "now" is the group's time in Unix nanoseconds.
func NewDelayedReply(now int64, list []queue.DelayedMessage) *Message {
	m := &Message{Kind: MsgReply, n: uint64(now), numbers: make([]uint64, 0, delayedFields*len(list))}
	for _, d := range list {
		m.numbers = append(m.numbers, uint64(d.ID), d.Ref.Index, uint64(d.Ref.Offset), uint64(d.Ref.Size),
			uint64(d.Deliveries), uint64(d.Due), flagBits(d.Expires), uint64(d.Lifetime))
	}
	return m
}

func (m *Message) delayedMessages() (list []queue.DelayedMessage, err error) {
	if len(m.numbers)%delayedFields != 0 {
		return nil, ErrMalformed
	}
	for n := range slices.Chunk(m.numbers, delayedFields) {
		ref := entry.Ref{Index: n[1], Offset: uint32(n[2]), Size: uint32(n[3])}
		list = append(list, queue.DelayedMessage{
			Message: queue.Message{ID: entry.MessageID(n[0]), Ref: ref, Deliveries: uint32(n[4])},
			Due:     int64(n[5]), Expires: n[6] != 0, Lifetime: time.Duration(n[7]),
		})
	}
	return list, nil
}

// Delayed returns up to MaxDelayed messages in the order of their ids: see NewDelayed.
func (r Requests) Delayed(ctx context.Context, q entry.QueueID, number uint64, from entry.MessageID) ([]queue.DelayedMessage, error) {
	m, err := r.leader.callAndWait(ctx, NewDelayed(q, number, from))
	if err != nil {
		return nil, err
	}
	return m.delayedMessages()
}

// Time returns the time on the group's clock. It sends a MsgDelayed that names no queue, so the reply holds only the
// time.
func (r Requests) Time(ctx context.Context) (time.Time, error) {
	m, err := r.leader.callAndWait(ctx, NewDelayed(0, 0, 0))
	return time.Unix(0, int64(m.n)), err
}

// Requests.Ahead reads two clocks up to maxReadings times. It stops at the first reading that took at most
// goodReading.
const maxReadings, goodReading = 3, 10 * time.Millisecond

// Ahead returns how many milliseconds the group's clock is ahead of another clock, which the callback reads. Each
// group has a clock of its own, so the caller adds the result to a message's due time when it brings the message to
// this group.
//
// The group's clock is read second, so the result is never too small, and no message becomes due early. The result
// may be too large by the time that the reading took, for example during an election. So a slow reading is repeated.
func (r Requests) Ahead(ctx context.Context, otherClock func(context.Context) (time.Time, error)) (milliseconds int64, err error) {
	milliseconds = math.MaxInt64
	for range maxReadings {
		began := time.Now()
		otherTime, err := otherClock(ctx)
		if err != nil {
			return 0, err
		}
		groupTime, err := r.Time(ctx)
		if err != nil {
			return 0, err
		}
		// Milliseconds truncates, so add 1 to keep the result from being too small.
		milliseconds = min(milliseconds, groupTime.Sub(otherTime).Milliseconds()+1)
		if time.Since(began) <= goodReading {
			break
		}
	}
	return milliseconds, nil
}
