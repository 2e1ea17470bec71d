package gateway

import (
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// Ownership is whether a channel still has a delivery that came before this broker was
// paused.
type Ownership uint8

const (
	Unknown    Ownership = iota // the leader has not answered yet
	Owned                       // the channel has it
	Reassigned                  // another channel has it, or it is back in its queue
)

// OwnershipKey names what a channel has unacked of a queue.
type OwnershipKey struct {
	Channel queue.ChannelID
	Queue   entry.QueueID
}

// OwnershipOf returns who has a delivery that came in an earlier epoch of Config.Pause than
// now, and is not written to its socket yet.
func (c *Client) OwnershipOf(key OwnershipKey, message entry.MessageID, came, now uint32) Ownership {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.ownerships.of(key, message, came, now)
}

// maxRefusals bounds the epochs of which refusals are kept, for deliveries to clients that
// read nothing for so long.
const maxRefusals = 16

// ownerships is what leaders answered after pauses to what the Client told them that its
// channels have.
type ownerships struct {
	epoch uint32 // up to which a leader has answered everything
	// partial are the refusals since. A greeting that is not answered to its end may have
	// refusals already. Example: the Client claims 1 and 2 in epoch 1. The leader refuses 1,
	// and then the broker is paused again. The greeting in epoch 2 claims only 2. Message 1 may
	// have been delivered anew between the two, which the refusal of epoch 1 does not
	// concern. So each refusal keeps its own epoch.
	partial  []refusals
	finished []refusals // ascending
}

// refusals is what a leader refused in an epoch.
type refusals struct {
	epoch    uint32
	messages map[OwnershipKey]*idset.Set
}

func (o *ownerships) known(epoch uint32) bool { return o.epoch >= epoch }

// refuse notes that a leader said, in an epoch, that a channel does not have messages.
func (o *ownerships) refuse(key OwnershipKey, ranges []entry.Range, epoch uint32) {
	n := len(o.partial)
	if n == 0 || o.partial[n-1].epoch != epoch {
		o.partial = append(o.partial, refusals{epoch, make(map[OwnershipKey]*idset.Set)})
		n++
	}
	messages := o.partial[n-1].messages
	s := messages[key]
	if s == nil {
		s = &idset.Set{}
		messages[key] = s
	}
	for _, r := range ranges {
		s.AddRange(r)
	}
}

// finish notes that a leader has answered everything that it was told in an epoch.
func (o *ownerships) finish(epoch uint32) {
	partial := o.partial
	if o.partial = nil; o.known(epoch) {
		return // Who has the deliveries of earlier epochs is known.
	}
	o.epoch = epoch
	o.finished = append(o.finished, partial...)
	o.finished = o.finished[max(len(o.finished)-maxRefusals, 0):]
}

// of returns who has a delivery of an earlier epoch.
func (o *ownerships) of(key OwnershipKey, message entry.MessageID, came, now uint32) Ownership {
	if !o.known(now) {
		return Unknown
	}
	for _, r := range o.finished {
		if s := r.messages[key]; r.epoch > came && s != nil && s.Has(message) {
			return Reassigned
		}
	}
	return Owned
}

// reassigned forgets what a channel no longer has, as the leader says. REQUIRES: mu held.
func (c *Client) reassigned(m *Message) {
	c.mu.ownerships.refuse(OwnershipKey{Channel: m.Channel, Queue: m.Queue}, m.Ranges, c.mu.epoch)
	if ch := c.mu.channels[m.Channel]; ch != nil {
		for _, r := range m.Ranges {
			ch.remove(m.Queue, r)
		}
	}
	for _, id := range c.mu.consumers.keysOf(m.Channel) {
		f := c.mu.consumers.all[id]
		if f.Queue != m.Queue || !f.NoAck {
			continue
		}
		n := 0
		for _, r := range m.Ranges {
			for id := r.First; id <= r.Last; id++ {
				if f.unwritten.Has(id) {
					f.unwritten.Remove(entry.Range{First: id, Last: id})
					n++
				}
			}
		}
		// The connection drops these deliveries, and gives no credit for them.
		if n = min(n, f.uncredited); n > 0 {
			f.uncredited -= n
			c.toLeader(&Message{Kind: MsgCredit, Consumer: queue.Consumer{ID: f.ID}, N: uint64(n)})
		}
	}
}
