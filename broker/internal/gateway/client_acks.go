package gateway

import (
	"time"

	"github.com/mirrormq/mirrormq/internal/entry"
)

// A message to another broker wakes seven goroutines, which costs far more than the ack in it. So
// the Client holds back acks that closely follow an earlier one, and sends them together. Any other
// message takes them along, so the leader gets everything in the original order.
//
// Until the leader has an ack, the acked message counts against its consumer's prefetch. The held
// acks may therefore take only a small share of that prefetch.
const (
	// AckHold is how long after sending acks the Client holds further ones.
	AckHold = 5 * time.Millisecond
	// Held acks cover at most maxHeld messages, and at most a prefetch divided by prefetchShare.
	maxHeld       = 64
	prefetchShare = 8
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
	most := uint64(maxHeld)
	for _, n := range s.Settlements {
		most, h.messages = min(most, c.sparePrefetch(n)), h.messages+entry.Count(n.Ranges)
	}
	if h.messages > most || !s.since.Before(h.until) {
		h.until = s.since.Add(AckHold)
		return false
	}
	if !h.timerSet {
		h.timerSet = true
		c.AfterFunc(h.until.Sub(s.since), func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			h.timerSet, h.until = false, c.Now().Add(AckHold)
			c.sendWaiting()
		})
	}
	return true
}

// sparePrefetch returns how many acks of a settlement's consumer may be held. REQUIRES: mu held.
func (c *Client) sparePrefetch(n Settlement) uint64 {
	ch := c.mu.channels[n.Channel]
	if ch == nil || ch.prefetch > 0 {
		return 0 // A channel's shared prefetch may also cover the queues of other groups.
	}
	switch f := c.mu.consumers.all[ch.by[n.Queue]]; {
	case f == nil:
		return 0 // The messages came from basic.get, or from several consumers.
	case f.NoAck:
		return 0 // Credit follows at once.
	case f.Prefetch == 0:
		return maxHeld
	default:
		return uint64(f.Prefetch / prefetchShare)
	}
}
