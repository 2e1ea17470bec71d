package gateway

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Receiver holds the callbacks through which a group reaches a connection. They run on the
// goroutine that receives from the leader. They must not block, and Deliver must not keep its slice.
type Receiver struct {
	// Deliver receives deliveries, and the epoch in which they arrived. Each pause of the process
	// starts a new epoch (see Config.Pause).
	Deliver func(deliveries []queue.Delivery, epoch uint32)
	// Cancelled is called when the consumer's queue is deleted (basic.cancel). The argument "unseen" is true if the
	// queue ended while the consumer was attached to no leader. Either the group was lost with its broker
	// (Client.MarkGone), or the leader refused the consumer when the session resumed.
	Cancelled func(id queue.ConsumerID, unseen bool)
}

// GetReply answers basic.get. GetReply.Found is false if the queue is empty.
type GetReply struct {
	Found     bool
	Delivery  queue.Delivery
	Epoch     uint32 // Config.Pause's epoch when the reply arrived
	Remaining uint64
	Err       error
	// Written is a callback that settles the message. It is set only for a no-ack get. Call it after
	// get-ok is written to the socket. Until then the message counts as unacked.
	Written func()
}

// Attach adds a consumer. The callback is called before the consumer's first delivery.
func (c *Client) Attach(spec queue.Consumer, to *Receiver, done func(error)) {
	c.mu.Lock()
	if err := c.mu.err; err != nil {
		c.mu.Unlock()
		done(err)
		return
	}
	uncredited := 0
	// The leader delivers only while a consumer has fewer than MaxUnwritten "uncredited" deliveries, for which
	// Credit has not been called yet. A consumer that "pulls" must get nothing until its client asks for messages.
	// So it begins at that limit, and only Credit lets deliveries through.
	if spec.Pulls {
		uncredited = int(spec.MaxUnwritten)
	}
	c.callLocked(NewAttach(spec, uncredited, nil), func(m *Message) {
		err := m.Err()
		if err != nil {
			c.mu.Lock()
			c.mu.consumers.remove(spec.ID)
			c.mu.Unlock()
		}
		done(err)
	})
	c.mu.consumers.put(spec.ID, &consumer{Consumer: spec, to: to, uncredited: uncredited})
	if spec.OfLink {
		c.mu.channels.open(spec.Channel).ofLink = true
	}
	c.mu.Unlock()
}

// Detach removes a consumer. The consumer gets no delivery after the callback is called. The channel
// keeps the consumer's unacked messages.
func (c *Client) Detach(id queue.ConsumerID, done func()) { c.detach(id, false, done) }

// detach implements Detach and Leave. The flag is true if the consumer detaches only to attach again in the group to
// which its queue is relocated.
func (c *Client) detach(id queue.ConsumerID, follows bool, done func()) {
	c.Call(NewDetach(id, follows), func(*Message) {
		c.mu.Lock()
		c.mu.consumers.forget(id)
		c.mu.Unlock()
		done()
	})
}

// Credit reports that n deliveries of a consumer were written to the socket. For a no-ack consumer, the last argument
// lists the delivered messages, and Credit settles them.
//
// The leader must never mistake a written no-ack message for one that was lost in transit. After a broken lane, it
// repeats each delivery that the Client has neither reported as unacked nor settled. MsgCredit alone can't prevent
// that, because it may be lost with the lane. The settlement can: it is a submission, which the Client sends again.
func (c *Client) Credit(id queue.ConsumerID, n int, written []entry.Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f := c.mu.consumers.all[id]
	if f == nil || c.mu.err != nil {
		return
	}
	f.uncredited -= min(n, f.uncredited)
	if f.NoAck && len(written) > 0 {
		c.settleWritten(f, written)
	}
	c.toLeader(NewCredit(id, n, written))
}

// settleWritten settles a no-ack consumer's written messages. REQUIRES: mu held.
func (c *Client) settleWritten(f *consumer, written []entry.Range) {
	f.unwritten.RemoveAll(written)
	// A detached consumer was kept only until its last delivery is written.
	if f.detached && f.unwritten.Empty() {
		c.mu.consumers.remove(f.ID)
	}
	c.submitLocked(settlement(f.Channel, f.Queue, written))
}

// settlement returns a submission that settles messages delivered with no-ack. No client waits for its result. So it
// never times out, may be delayed to share an entry (MayLinger), and may be applied before its fsync (Early).
func settlement(id queue.ChannelID, q entry.QueueID, ranges []entry.Range) *Submission {
	return &Submission{
		Ops: queue.AppendSettle(raftgroup.TakeOps(), q, ranges), NoTimeout: true, MayLinger: true, Early: true,
		Settlements: []Settlement{{Channel: id, Queue: q, Ranges: ranges, NotByAck: true}},
	}
}

// Limit sets the prefetch that all consumers of a channel share (basic.qos with the flag "global").
// A prefetch of 0 means no limit.
func (c *Client) Limit(id queue.ChannelID, prefetch uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.channels.open(id).prefetch = prefetch
	c.toLeader(NewLimit(id, prefetch))
}

// Get takes one message for a channel.
func (c *Client) Get(q entry.QueueID, id queue.ChannelID, noAck bool, done func(GetReply)) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		done(GetReply{Err: raftgroup.ErrStopping})
		return
	}
	defer c.mu.Unlock()
	c.mu.channels.open(id) // Record the channel, so that the next leader learns that it is open.
	c.callLocked(NewGet(id, q, noAck), func(m *Message) {
		switch err := m.Err(); {
		case errors.Is(err, raftgroup.ErrStopping), errors.Is(err, queue.ErrNoQueue):
			done(GetReply{Err: err})
			return
		// The leader reports an empty queue as ErrNoMessage. Any other reply without a delivery counts as empty too.
		case err != nil || len(m.Deliveries) != 1:
			done(GetReply{})
			return
		}
		d := m.Deliveries[0]
		reply := GetReply{Found: true, Delivery: d, Epoch: m.epoch, Remaining: m.remaining()}
		c.mu.Lock()
		// Keep the reply's inline body, if it has one, until the connection calls TakeBody.
		c.keepBodies(m)
		c.mu.Unlock()
		if noAck {
			reply.Written = func() { c.Submit(settlement(id, q, []entry.Range{{First: d.Message, Last: d.Message}})) }
		}
		done(reply)
	})
}

// DeadLetter dead-letters messages that a channel has rejected. Their queue must have a dead-letter
// exchange. The callback is called when the dead letters are enqueued, or when the broker stops.
func (c *Client) DeadLetter(id queue.ChannelID, q *topology.Queue, ranges []entry.Range, done func()) {
	c.Call(NewDeadLetter(id, q.ID, ranges), func(*Message) {
		c.mu.Lock()
		if ch := c.mu.channels[id]; ch != nil {
			for _, r := range ranges {
				ch.remove(q.ID, r)
			}
			// A closed channel is kept until its last rejected message is dead-lettered. If the session has resumed
			// meanwhile, the Client has reported that channel as open. So close it at the leader again.
			if c.mu.channels.forgetClosed(id) {
				c.toLeader(NewClose(id))
			}
		}
		c.mu.Unlock()
		done()
	})
}

// CloseChannel is like EndChannel, but counts all unacked messages as failed deliveries, because the client may have
// seen them all.
func (c *Client) CloseChannel(id queue.ChannelID, done func()) { c.EndChannel(id, nil, false, done) }

// EndChannel detaches the consumers of a channel and requeues its unacked messages. Only the messages in the argument
// "failed" count against their delivery limit; nil stands for all messages. The flag sentAway is true if this broker
// has disconnected the client, because the broker stops, drains or fails. An auto-delete queue on disk then waits for
// a new consumer, instead of being deleted.
func (c *Client) EndChannel(id queue.ChannelID, failed Failed, sentAway bool, done func()) {
	c.mu.Lock()
	if c.mu.err != nil {
		c.mu.Unlock()
		done()
		return
	}
	c.requeueUnacked(id, failed)
	if len(c.mu.channels) == 0 {
		c.mu.inlineBodies.clear() // No channel is left to write these bodies.
	}
	for _, n := range c.mu.consumers.keysOf(id) {
		c.mu.consumers.remove(n)
	}
	// These are the channel's pending gets and attaches. They fail below, outside the lock.
	withdrawn := c.mu.calls.withdraw(id)
	connected := c.mu.state != disconnected
	if connected {
		request := NewClose(id)
		if sentAway {
			request = NewSentAway(id)
		}
		c.callLocked(request, func(*Message) { done() })
	}
	c.mu.Unlock()
	for _, w := range withdrawn {
		w.answer(NewReply(queue.ErrConsumer))
	}
	if !connected {
		done() // The next leader never learns of the channel.
	}
}
