package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// This file keeps the Client's session with the leader alive. The Client has three states:
//
//	any state -> greeting       resume: the Client has sent MsgHello and its own state
//	greeting  -> accepted       the leader has answered that MsgHello
//	any state -> disconnected   disconnect: a send has failed, the lane has broken, or MsgNotLeader has come
//
// The Client doesn't wait for the answer before it sends its state. It resumes for a new leader (SetLeader), for a
// restored lane (LaneRestored), and when it is not accepted in time (Tick).

// helloTimeout is how long the Client waits for an answer to MsgHello before it retries. The
// timeout doubles with each retry. Only the answer to the latest MsgHello counts, so with a fixed
// timeout a slow leader could never accept the Client.
const (
	helloTimeout    = 100 * time.Millisecond
	maxHelloTimeout = 5 * time.Second
)

// SetLeader sets the group's leader for a term. Earlier terms are ignored.
func (c *Client) SetLeader(leader string, term uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	same := term == c.mu.term && leader == c.mu.leader
	if c.mu.err != nil || term < c.mu.term || (same && c.mu.state != disconnected) {
		return
	}
	if !same {
		// The kept bodies are looked up by their log index. If most brokers have lost their disks, the new leader's
		// log may have a different entry at that index.
		c.mu.inlineBodies.clear()
		c.mu.leader, c.mu.term, c.mu.timeout = leader, term, helloTimeout
		c.isLocal.Store(c.mu.leader == c.Self)
	}
	c.resume()
}

// LaneBroken is called when messages to a broker may have been lost. That broker may still be the
// leader. The Client sends nothing more to that broker until LaneRestored or Tick is called.
func (c *Client) LaneBroken(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.leader == broker {
		c.disconnect()
	}
}

// LaneRestored resumes the session at once if the given broker is the leader.
func (c *Client) LaneRestored(broker string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.leader == broker && c.mu.err == nil && c.mu.state == disconnected {
		c.resume()
	}
}

// Tick must be called regularly. It has five jobs:
//
//  1. If the Client is not accepted, and its last attempt is as old as the timeout, Tick resumes the session.
//  2. If the Client is accepted, but this process was paused, Tick checks that the session has survived.
//  3. While the Client is disconnected, Tick lets detaches and closes succeed without a leader. The session will resume
//     without those consumers and channels.
//  4. If an in-memory group was lost with its broker (MarkGone), Tick completes the pending requests as if their queues
//     were deleted.
//  5. Tick fails overdue publishes with ErrPublishTimeout.
//
// The callbacks of the last three jobs run after the lock is released. The result says whether the Client is idle. An
// idle Client needs only one Tick per second, until the Client calls Config.RequestTick.
func (c *Client) Tick() (idle bool) {
	c.mu.Lock()
	now := c.Now()
	paused := c.Pause.Epoch() != c.mu.epoch
	switch {
	case c.mu.err != nil || c.mu.leader == "":
	case c.mu.state == accepted:
		if paused {
			c.checkSession(now)
		}
	// The Client is disconnected, or its MsgHello has no answer. Try again.
	case now.Sub(c.mu.greetedAt) >= c.mu.timeout:
		if c.mu.state == greeting {
			c.mu.timeout = min(2*c.mu.timeout, maxHelloTimeout)
		}
		c.resume()
	}
	timedOut := c.mu.submissions.takeTimedOut(now, c.Timeout)
	gone := c.IsGone()
	ends := c.takeDetachAndCloseCalls()
	idle = true
	if c.mu.err == nil {
		idle = c.mu.state == accepted && len(c.mu.submissions.unconfirmed) == 0 && !gone && !paused
	}
	c.mu.Unlock()
	for _, w := range ends {
		w.answer(NewReply(nil))
	}
	if gone {
		c.EndGone()
	}
	for _, s := range timedOut {
		s.complete(raftgroup.Outcome{Err: raftgroup.ErrPublishTimeout})
	}
	return idle
}

// disconnect marks the Client as disconnected, so that Tick resumes the session. REQUIRES: mu held.
func (c *Client) disconnect() {
	c.mu.state = disconnected
	c.RequestTick()
}

// connect returns a function that sends a message to the given leader. That function returns false if
// the message is lost. If this broker is named as the leader but has no replica of the group, connect
// returns nil.
func (c *Client) connect(leader string) func(*Message) bool {
	if leader != c.Self {
		return func(m *Message) bool { return c.Remote.SendTo(leader, ToLeader, m) }
	}
	srv := c.Local.Get(c.Group)
	if srv == nil {
		return nil
	}
	answer := func(m *Message) bool {
		c.Receive(leader, m)
		return true
	}
	return func(m *Message) bool {
		// This lets the Server pass results to the Client by a direct call.
		m.local = c
		return srv.OnLoopFor(m, func() { srv.Receive(leader, answer, m) })
	}
}

// resume sends MsgHello to the leader, followed by the Client's state, in this order:
//
//  1. the consumers, the channels and their unacked messages (sendConsumers),
//  2. the submissions without a result, oldest first,
//  3. the pending rejections (MsgDeadLetter),
//  4. MsgResumed, which tells the leader that the report is complete,
//  5. the other pending calls.
//
// It drops the messages that were waiting to be sent, because the state above replaces them.
// REQUIRES: mu held throughout, so that nothing is sent in between.
func (c *Client) resume() {
	c.mu.state, c.mu.greetedAt, c.mu.waiting = disconnected, c.Now(), nil
	if c.mu.send = c.connect(c.mu.leader); c.mu.send == nil {
		c.disconnect()
		return
	}
	c.mu.state, c.mu.checkedAt = greeting, time.Time{}
	c.RequestTick()
	c.mu.greetings++
	c.mu.epoch = c.Pause.Epoch() // Read the epoch before reporting the unacked messages.
	c.toLeader(NewHello(c.Session, c.mu.greetings))
	if c.mu.state != disconnected {
		// A failed send would have disconnected the Client. So the leader is reachable: undo any MarkGone.
		c.Revive()
	}
	c.sendConsumers()
	for _, s := range c.mu.submissions.unconfirmed {
		if s != nil {
			s.resubmitted = true
			c.toLeader(s.message(c.Now))
		}
	}
	// Rejections (MsgDeadLetter) must precede MsgResumed, or their dead letters could be lost. Once the session has
	// resumed, the leader may delete their queue: another broker's request may be waiting, or an auto-delete queue
	// may have lost its last consumer.
	c.mu.calls.compact()
	c.sendCalls(func(m *Message) bool { return m.Kind == MsgDeadLetter })
	// After a pause of this process, a leader must say which deliveries the channels still own.
	isOwnershipUnknown := !c.mu.ownerships.known(c.mu.epoch)
	c.toLeader(NewResumed(c.mu.greetings, isOwnershipUnknown))
	c.sendCalls(func(m *Message) bool { return m.Kind != MsgDeadLetter && m.Kind != MsgAttach }) // sendConsumers has sent MsgAttach.
}

// sendCalls sends the pending calls that the function chooses, oldest first. REQUIRES: mu held, and
// mu.calls.order lists only pending calls.
func (c *Client) sendCalls(chosen func(*Message) bool) {
	for _, n := range c.mu.calls.order {
		if m := c.mu.calls.all[n].message; chosen(&m) {
			c.toLeader(&m)
		}
	}
}

// sendConsumers reports the consumers and the channels, so that the leader learns of each unacked message:
//
//  1. Each attached consumer gets a MsgAttach with the unacked messages that it has received. For a no-ack consumer,
//     that MsgAttach lists the unwritten messages instead.
//  2. Each channel gets a MsgLimit if it needs one, and MsgUnacked for the messages that step 1 has not reported, such
//     as those of basic.get or of a cancelled consumer.
//
// For example, a channel without a prefetch has the messages 1 to 3 of queue P from its consumer, and message 9 of
// queue Q from basic.get. The Client sends a MsgAttach with 1 to 3, no MsgLimit, and a MsgUnacked with 9.
// REQUIRES: mu held.
func (c *Client) sendConsumers() {
	// attaching holds the call numbers of the consumers whose first MsgAttach has no answer yet. The repeated
	// MsgAttach carries that number, so that its reply answers the call. All other consumers are sent with the
	// number 0.
	attaching := make(map[queue.ConsumerID]uint64)
	for n, w := range c.mu.calls.all {
		if w.message.Kind == MsgAttach {
			attaching[w.message.Consumer.ID] = n
		}
	}
	// unreported begins with all unacked messages. Step 1 deletes those that it sends, and step 2 sends the rest.
	unreported := c.mu.channels.unackedByReceiver()
	// attached holds the channels that a MsgAttach with unacked messages has named.
	attached := make(map[queue.ChannelID]bool)
	for _, id := range slices.Sorted(maps.Keys(c.mu.consumers.all)) {
		f := c.mu.consumers.all[id]
		if f.detached {
			continue // Messages not yet written to this consumer's socket are reported below, with the consumer's channel.
		}
		var held []entry.Range
		// A no-ack consumer holds a message only until it is written to the socket.
		if f.NoAck {
			held = slices.Clone(f.unwritten.Ranges())
		} else if byConsumer := unreported[OwnershipKey{f.Channel, f.Queue}]; byConsumer[id] != nil {
			held = byConsumer[id]
			delete(byConsumer, id)
			attached[f.Channel] = true
		}
		m := NewAttach(f.Consumer, f.uncredited, held)
		m.Call = attaching[id]
		f.resuming = true
		c.toLeader(m)
		if f.turn != nil {
			c.toLeader(NewTurn(id, f.turn.Turn))
		}
	}
	for id, ch := range base.InKeyOrder(c.mu.channels) {
		// MsgLimit carries the prefetch. It also tells the leader that the channel is open, so it is sent even
		// without a prefetch, unless a MsgAttach with unacked messages has named the channel.
		if ch.prefetch > 0 || !attached[id] {
			c.toLeader(NewLimit(id, ch.prefetch))
		}
		for _, q := range slices.Sorted(maps.Keys(ch.unacked)) {
			for _, held := range base.InKeyOrder(unreported[OwnershipKey{id, q}]) {
				m := NewUnacked(id, q, held)
				m.Consumer.OfLink = ch.ofLink // If a link's channel has no consumer, no MsgAttach has carried this flag.
				c.toLeader(m)
			}
		}
	}
}
