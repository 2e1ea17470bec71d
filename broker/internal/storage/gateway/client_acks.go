package gateway

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A message to another broker wakes seven goroutines, which costs far more than the ack in it. So
// the Client holds back acks that closely follow an earlier one, and sends them together. Any other
// message takes them along, so the leader gets everything in the original order.
//
// Until the leader has an ack, the acked message counts against its consumer's prefetch. So acks are
// held only while at least half of that prefetch is free.
const (
	// ackHold is how long after sending acks the Client holds further ones.
	ackHold = 5 * time.Millisecond
	// maxHeld bounds the sum of a consumer's unacked messages and the held acks.
	maxHeld = 64
)

// heldAcks describes the acks that a Client holds in mu.waiting.
type heldAcks struct {
	messages uint64    // the number of acked messages
	until    time.Time // acks are held until this time
	timerSet bool
}

// hold reports whether a new submission is held. If so, a timer will send it. REQUIRES: mu held.
func (c *Client) hold(s *Submission) bool {
	h := &c.mu.held
	if !s.MayLinger || c.mu.leader == c.Self {
		return false
	}
	isNeeded := func(n Settlement) bool { return h.needsAck(n, c.mu.channels, &c.mu.consumers) }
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
			h.timerSet, h.until = false, c.Now().Add(ackHold)
			c.sendWaiting()
		})
	}
	return true
}

// needsAck reports whether deliveries may soon wait for a settlement. REQUIRES: the
// settlement's messages still count as unacked.
func (h *heldAcks) needsAck(n Settlement, channels channelTable, consumers *consumerTable) bool {
	ch := channels[n.Channel]
	if ch == nil || ch.prefetch > 0 { // A channel's shared prefetch also covers other queues.
		return true
	}
	f := consumers.all[ch.by[n.Queue]] // This is nil for basic.get.
	if f == nil || f.NoAck || ch.others[n.Queue] != nil {
		return true
	}
	most, held := min(uint64(cmp.Or(f.Prefetch, math.MaxUint32)/2), maxHeld), h.messages
	return held >= most || ch.unacked[n.Queue].Exceeds(most-held)
}
