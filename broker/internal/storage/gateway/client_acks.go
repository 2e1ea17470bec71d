package gateway

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A message to another broker wakes seven goroutines, which costs far more than the ack in it. So the Client holds
// back acks that closely follow an earlier one, and sends them together. Before the Client sends any other message,
// it sends the held acks, so the leader gets everything in the original order.
//
// Example: an ack at 0 ms is sent at once. Acks at 1 ms and 3 ms are held, and a timer sends both at 5 ms. That begins
// another period of holding, until 10 ms. If the next ack comes at 12 ms, it is sent at once.
//
// Until the leader has an ack, the acked message counts against its consumer's prefetch. So acks are
// held only while at least half of that prefetch is free.
const (
	// ackHold is how long after sending acks the Client holds further ones.
	ackHold = 5 * time.Millisecond
	// No further ack is held once a consumer's unacked messages and the held acks together exceed maxHeld, however
	// large the prefetch is.
	maxHeld = 64
)

// heldAcks describes the acks that a Client holds in mu.waiting.
type heldAcks struct {
	messages uint64    // the number of acked messages
	until    time.Time // acks are held until this time
	timerSet bool
}

// hold reports whether a new submission is held back. If so, a timer will send it. Only a submission that consists
// of acks (MayLinger) is held, and only if the leader is another broker. The field s.since, the time of the
// submission, serves as the current time. REQUIRES: mu held.
func (c *Client) hold(s *Submission) bool {
	h := &c.mu.held
	if !s.MayLinger || c.mu.leader == c.Self {
		return false
	}
	isNeeded := func(n Settlement) bool { return h.needsAck(n, c.mu.channels, &c.mu.consumers) }
	// Send the acks now if none were sent recently, or if the leader needs them. That starts a new period of
	// holding.
	if !s.since.Before(h.until) || slices.ContainsFunc(s.Settlements, isNeeded) {
		h.until = s.since.Add(ackHold)
		return false
	}
	for _, n := range s.Settlements {
		h.messages += entry.Count(n.Ranges)
	}
	if !h.timerSet {
		h.timerSet = true
		c.AfterFunc(h.until.Sub(s.since), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			// Sending the held acks starts a new period of holding.
			h.timerSet, h.until = false, c.Now().Add(ackHold)
			c.sendWaiting()
		})
	}
	return true
}

// needsAck reports whether the leader needs a settlement at once, because the consumer's prefetch may soon be used
// up. The leader counts both the unacked messages and those of the held acks against the prefetch. Together they may
// fill half of it, and at most maxHeld. With a prefetch of 20 and 3 held acks, the settlement is held if the channel
// has up to 7 unacked messages from the queue, including the settlement's own. h.messages covers the held acks of all
// consumers, which errs towards sending.
//
// That calculation needs one known consumer with a prefetch of its own. So needsAck returns true in these cases:
//
//   - The channel is unknown.
//   - The channel's consumers share a prefetch, which also counts the messages of other queues.
//   - The messages came from basic.get, or their consumer is gone (f is nil).
//   - The consumer is a no-ack consumer, which has no prefetch.
//   - The channel's unacked messages from this queue went to several receivers (ch.others).
//
// REQUIRES: the settlement's messages still count as unacked.
func (h *heldAcks) needsAck(n Settlement, channels channelTable, consumers *consumerTable) bool {
	ch := channels[n.Channel]
	if ch == nil || ch.prefetch > 0 {
		return true
	}
	// f is the consumer that received the channel's unacked messages from this queue.
	f := consumers.all[ch.by[n.Queue]]
	if f == nil || f.NoAck || ch.others[n.Queue] != nil {
		return true
	}
	// A prefetch of 0 means no limit.
	most, held := min(uint64(cmp.Or(f.Prefetch, math.MaxUint32)/2), maxHeld), h.messages
	return held >= most || ch.unacked[n.Queue].Exceeds(most-held)
}
