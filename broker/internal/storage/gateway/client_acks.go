package gateway

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// A message to another broker wakes seven goroutines, which costs far more than the ack in it. So the Client holds
// acks back. Before it sends any other message, such as a publish, it sends the held acks. They then share that
// message's packet, and the leader gets everything in the original order. If no other message comes, a timer sends them.
//
// Until the leader has an ack, the acked message counts against its consumer's prefetch. So acks are
// held only while at least half of that prefetch is free. Each ack and each delivery checks that.
const (
	// ackHold is the longest time for which an ack is held. It may then linger at the leader for raftgroup.AckLinger.
	// docs/operating/losses.md promises the sum of the two.
	ackHold = 25 * time.Millisecond
	// No further ack is held once a consumer's unacked messages and the held acks together exceed maxHeld, however
	// large the prefetch is.
	maxHeld = 64
)

// heldAcks describes the acks that a Client holds among its waiting messages.
type heldAcks struct {
	messages uint64 // the number of acked messages
	timerSet bool
	onTimer  func() // Client.sendHeld
}

// hold reports whether a new submission is held back. If so, a timer will send it. Only a submission that consists
// of acks (MayLinger) is held, and only if the leader is another broker.
func (cs *clientSession) hold(s *Submission) bool {
	if !s.MayLinger || cs.link.leader == cs.config.Self {
		return false
	}
	h := &cs.link.held
	isUrgent := func(n groupmsg.Settlement) bool {
		return n.IsPrompt || h.isUrgent(n.Channel, n.Queue, cs.channels, &cs.consumers)
	}
	if slices.ContainsFunc(s.Settlements, isUrgent) {
		return false
	}
	for _, n := range s.Settlements {
		h.messages += entry.Count(n.Ranges)
	}
	if !h.timerSet {
		h.timerSet = true
		cs.config.AfterFunc(ackHold, h.onTimer)
	}
	return true
}

// sendHeld sends the held acks when their timer fires.
func (c *Client) sendHeld() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.link.held.timerSet = false
	c.mu.link.flush()
}

// needsRoomAfter reports whether new deliveries have made the held acks urgent. REQUIRES: the deliveries are recorded.
func (h *heldAcks) needsRoomAfter(deliveries []queue.Delivery, channels channelTable, consumers *consumerTable) bool {
	return h.messages > 0 && slices.ContainsFunc(deliveries, func(d queue.Delivery) bool {
		return h.isUrgent(d.Channel, d.Queue, channels, consumers)
	})
}

// isUrgent reports whether the leader needs a channel's acks for a queue at once, because the consumer's prefetch may
// soon be used up. With a prefetch of 20 and 3 held acks, that is so if the channel has more than 7 unacked messages
// from the queue. h.messages covers the held acks of all consumers, which errs towards sending.
//
// REQUIRES: the messages of a new ack still count as unacked.
func (h *heldAcks) isUrgent(id queue.ChannelID, q entry.QueueID, channels channelTable, consumers *consumerTable) bool {
	// The calculation needs one known consumer with a prefetch of its own. Without one, each ack is urgent.
	ch := channels[id]
	if ch == nil || ch.prefetch > 0 {
		return true // A channel's prefetch also counts the messages of other queues.
	}
	if ch.others[q] != nil {
		return true // The unacked messages went to several receivers.
	}
	receiver := consumers.all[ch.by[q]]
	if receiver == nil || receiver.NoAck {
		return true // The messages came from basic.get, or their consumer is gone, or a prefetch doesn't apply to it.
	}
	limit := holdLimit(receiver.Prefetch)
	return h.messages >= limit || ch.unacked[q].Exceeds(limit-h.messages)
}

// holdLimit returns how many unacked messages and held acks a consumer may have together, before its acks are urgent.
func holdLimit(prefetch uint32) uint64 {
	if prefetch == 0 { // The prefetch has no limit.
		return maxHeld
	}
	return min(uint64(prefetch/2), maxHeld)
}
