package gateway

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/queue"
)

// closePatience bounds how long the end of a channel waits for a queue's hold. A hold normally lasts milliseconds, but a
// partitioned broker doesn't learn of its end.
const closePatience = 8 * time.Second

// CloseChannel is like EndChannel, but counts all unacked messages as failed deliveries, because the client may have
// seen them all.
func (c *Client) CloseChannel(id queue.ChannelID, done func()) { c.EndChannel(id, nil, false, done) }

// EndChannel detaches the consumers of a channel and requeues its unacked messages. Only the messages in the argument
// "failed" count against their delivery limit; nil stands for all messages. The flag sentAway is true if this broker
// has disconnected the client, because the broker stops, drains or fails. An auto-delete queue on disk then waits for
// a new consumer, instead of being deleted.
//
// The channel also ends in the groups to which its queues have moved, so "failed" must cover all its groups.
func (c *Client) EndChannel(id queue.ChannelID, failed Failed, sentAway bool, done func()) {
	c.endChannel(channelEnd{id: id, failed: failed, sentAway: sentAway}, done, nil)
}

// channelEnd holds the arguments of EndChannel.
type channelEnd struct {
	id       queue.ChannelID
	failed   Failed
	sentAway bool
	isUrgent bool // it has waited for closePatience, and waits for no further hold
}

func (c *Client) endChannel(end channelEnd, done func(), released *move) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		done()
		return
	}
	// The channel's last acks may wait for a hold. The end must follow them, or it would requeue their messages.
	if mv := c.heldMoveOf(end.id, released); mv != nil && !end.isUrgent {
		c.mu.Unlock()
		c.endAfterHold(mv, end, done)
		return
	}
	others := c.takeOtherClients(end.id)
	if len(others) > 0 {
		done = base.NewCountdown(len(others)+1, done).Done
	}
	c.endHereAndUnlock(end, done)
	for _, other := range others {
		other.endChannel(end, done, released)
	}
}

func (c *Client) endAfterHold(mv *move, end channelEnd, done func()) {
	var once sync.Once
	urgent := end
	urgent.isUrgent = true
	c.AfterFunc(closePatience, func() { once.Do(func() { c.endChannel(urgent, done, nil) }) })
	mv.follow(func(_ *Client, released *move) { once.Do(func() { c.endChannel(end, done, released) }) })
}

// takeOtherClients returns the Clients to which the queues of an ending channel have moved, and forgets those moves.
// REQUIRES: mu held.
func (c *Client) takeOtherClients(id queue.ChannelID) (others []*Client) {
	ch := c.mu.channels[id]
	if ch == nil {
		return nil
	}
	for _, consumer := range ch.movedConsumers {
		delete(c.mu.movedConsumers, consumer)
	}
	others, ch.otherClients, ch.movedConsumers = ch.otherClients, nil, nil
	return others
}

// endHereAndUnlock ends a channel in the Client's own group. REQUIRES: mu held.
func (c *Client) endHereAndUnlock(end channelEnd, done func()) {
	c.requeueUnacked(end.id, end.failed)
	if len(c.mu.channels) == 0 {
		c.mu.inlineBodies.clear() // No channel is left to write these bodies.
	}
	for _, n := range c.mu.consumers.keysOf(end.id) {
		c.mu.consumers.remove(n)
	}
	// These are the channel's pending gets and attaches. They fail below, outside the lock.
	withdrawn := c.mu.calls.withdraw(end.id)
	connected := c.mu.state != disconnected
	if connected {
		request := NewClose(end.id)
		if end.sentAway {
			request = NewSentAway(end.id)
		}
		c.callLocked(&call{message: *request, answer: func(*Client, *Message) { done() }})
	}
	c.mu.Unlock()
	for _, w := range withdrawn {
		w.answer(c, NewReply(queue.ErrConsumer))
	}
	if !connected {
		done() // The next leader never learns of the channel.
	}
}
