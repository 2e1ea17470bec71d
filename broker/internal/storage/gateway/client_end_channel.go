package gateway

import (
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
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
	if mv := c.Moves.firstHeld(c, c.mu.queuesOf(end.id), released); mv != nil && !end.isUrgent {
		c.mu.Unlock()
		c.endAfterHold(mv, end, done)
		return
	}
	others := c.mu.takeOtherClients(end.id)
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
func (cs *clientSession) takeOtherClients(id queue.ChannelID) (others []*Client) {
	ch := cs.channels[id]
	if ch == nil {
		return nil
	}
	for _, consumer := range ch.movedConsumers {
		delete(cs.consumers.moved, consumer)
	}
	others, ch.otherClients, ch.movedConsumers = ch.otherClients, nil, nil
	return others
}

// endHereAndUnlock ends a channel in the Client's own group. REQUIRES: mu held.
func (c *Client) endHereAndUnlock(end channelEnd, done func()) {
	withdrawn := c.mu.endChannel(end.id, end.failed) // They fail below, outside the lock.
	if len(c.mu.channels) == 0 {
		c.Inline.clear() // No channel is left to write these bodies.
	}
	connected := c.mu.link.state != disconnected
	if connected {
		c.callLocked(newCall(groupmsg.Close{Channel: end.id, IsSentAway: end.sentAway}, func(*Client, *groupmsg.Reply) { done() }))
	}
	c.mu.Unlock()
	for _, w := range withdrawn {
		w.answer(c, groupmsg.NewReply(queue.ErrConsumer))
	}
	if !connected {
		done() // The next leader never learns of the channel.
	}
}

// endChannel requeues a channel's unacked messages, and forgets its consumers. It removes and returns the channel's
// pending gets and attaches.
func (cs *clientSession) endChannel(id queue.ChannelID, failed Failed) (withdrawn []*call) {
	cs.requeueUnacked(id, failed)
	for _, n := range cs.consumers.keysOf(id) {
		cs.consumers.remove(n)
	}
	return cs.calls.withdraw(id)
}

// queuesOf returns the queues from which a channel has consumers, unacked messages or requests that have followed a
// move. It returns nil while no queue has moved.
func (cs *clientSession) queuesOf(id queue.ChannelID) (queues []entry.QueueID) {
	if !cs.config.Moves.anyMoved() {
		return nil
	}
	for _, consumer := range cs.consumers.keysOf(id) {
		queues = append(queues, cs.consumers.queueOf(consumer))
	}
	if ch := cs.channels[id]; ch != nil {
		queues = append(queues, ch.followed...)
		for q, unacked := range base.InKeyOrder(ch.unacked) {
			if !unacked.Empty() {
				queues = append(queues, q)
			}
		}
	}
	return queues
}
