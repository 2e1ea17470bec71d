package gateway

import (
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// channel returns a channel's state, creating it if needed. REQUIRES: mu held.
func (c *Client) channel(id queue.ChannelID) *channel {
	ch := c.mu.channels[id]
	if ch == nil {
		ch = &channel{unacked: make(map[entry.QueueID]*idset.Set), by: make(map[entry.QueueID]queue.ConsumerID)}
		c.mu.channels[id] = ch
	}
	return ch
}

// Client.delivered records a delivery as unacked. The flag is true if the delivery answers basic.get.
// REQUIRES: mu held.
func (c *Client) delivered(d *queue.Delivery, got bool) {
	ch := c.channel(d.Channel)
	s := ch.unacked[d.Queue]
	if s == nil {
		s = &idset.Set{}
		ch.unacked[d.Queue] = s
	}
	receiver := d.Consumer
	if got {
		receiver = 0
	}
	if s.Empty() {
		ch.by[d.Queue] = receiver
	} else if ch.by[d.Queue] != receiver {
		others := ch.others[d.Queue]
		base.Put(&others, d.Message, receiver)
		base.Put(&ch.others, d.Queue, others)
	}
	s.Add(d.Message)
}

// Client.settled removes settled messages from their channel's unacked set. It runs before the
// Client sends the submission that settles them.
// REQUIRES: mu held.
func (c *Client) settled(n Settlement) {
	if ch := c.mu.channels[n.Channel]; ch != nil {
		for _, r := range n.Ranges {
			ch.remove(n.Queue, r)
		}
	}
}

// keptQueues bounds how many empty unacked sets a channel keeps. Keeping a set saves an allocation
// on the queue's next delivery.
const keptQueues = 16

func (ch *channel) remove(q entry.QueueID, r entry.Range) {
	s := ch.unacked[q]
	if s == nil {
		return
	}
	s.Remove(r)
	if others := ch.others[q]; others != nil {
		for id := r.First; id <= r.Last && len(others) > 0; id++ {
			delete(others, id)
		}
		if len(others) == 0 {
			delete(ch.others, q)
		}
	}
	if s.Empty() && len(ch.unacked) > keptQueues {
		delete(ch.unacked, q)
		delete(ch.by, q)
	}
}

// byReceiver returns a queue's unacked messages by the consumers that received them.
func (ch *channel) byReceiver(q entry.QueueID) map[queue.ConsumerID][]entry.Range {
	rest := ch.unacked[q].Clone()
	held := make(map[queue.ConsumerID][]entry.Range)
	for id, receiver := range base.InKeyOrder(ch.others[q]) {
		held[receiver] = entry.AppendID(held[receiver], id)
		rest.Remove(entry.Range{First: id, Last: id})
	}
	if !rest.Empty() {
		held[ch.by[q]] = rest.Ranges()
	}
	return held
}

// forgetClosed forgets a closed channel that has nothing unacked, and reports whether it
// did. REQUIRES: mu held.
func (c *Client) forgetClosed(id queue.ChannelID) bool {
	ch := c.mu.channels[id]
	if ch == nil || !ch.closed {
		return false
	}
	for _, s := range ch.unacked {
		if !s.Empty() {
			return false
		}
	}
	delete(c.mu.channels, id)
	return true
}

// HasChannels reports whether any channel may still hold unacked messages from the Client's group.
func (c *Client) HasChannels() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.mu.channels) > 0
}
