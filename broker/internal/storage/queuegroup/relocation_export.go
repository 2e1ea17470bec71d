package queuegroup

import (
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file answers the carrier of a relocation from below format level 7, which asks the queue's former group for the
// expiries of its messages, and for its delayed messages.

// expiries returns the messages' remaining times to live, for the reply to MsgExpiries. Each value is the time in
// milliseconds plus 1, which keeps 0 free for "no expiry". It also returns each message's retry state: how often it
// was requeued, and how long it must still wait for its next delivery.
func (rel *relocations) expiries(q entry.QueueID, ranges []entry.Range) (left []uint64, retries []queue.RetryState) {
	now := rel.replica.Time()
	for _, r := range ranges {
		for id := r.First; id <= r.Last; id++ {
			n := uint64(0)
			if at, expires := rel.replica.State.Expiry(q, id); expires {
				// Round up to whole milliseconds, so that no message expires early.
				n = uint64((max(time.Duration(at-now), 0)+time.Millisecond-1)/time.Millisecond) + 1
			}
			left, retries = append(left, n), append(retries, rel.replica.State.RetryState(q, id, now))
		}
	}
	return left, retries
}

// delayedReply answers a MsgDelayed with the next delayed messages of a queue that has left this group.
func (rel *relocations) delayedReply(m *gateway.Message) *gateway.Message {
	number, first := m.Delayed()
	return gateway.NewDelayedReply(rel.replica.Time(), rel.replica.State.DepartedDelayed(m.Queue, number, first, gateway.MaxDelayed))
}
