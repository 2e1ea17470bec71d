package gateway

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// Receive handles a message from a broker. It ignores messages unless they come from the current term's leader.
//
// Each resumption of the session begins with a numbered MsgHello. Only the answer to the latest one puts the Client
// into the state "accepted". Until then, Receive handles only MsgHello and MsgNotLeader. The leader has sent any
// other message before it got the latest MsgHello, and will repeat or requeue its deliveries. So Receive drops the
// message. Accepting it could strand a delivery:
//
//  1. The leader answers a MsgGet. That answer is still in flight when the Client resumes.
//  2. The Client repeats the call, and the leader answers again.
//  3. If the first answer ended the call, the delivery in the second answer would reach no AMQP client.
//
// Receive locks mu, and each case must unlock it. The methods deliver, cancelled and turnChanged take the lock over,
// and unlock it themselves.
func (c *Client) Receive(from string, m *Message) {
	c.mu.Lock()
	if m.Term != c.mu.term || from != c.mu.leader || c.mu.err != nil {
		c.mu.Unlock()
		return
	}
	if c.mu.state != accepted && m.Kind != MsgHello && m.Kind != MsgNotLeader {
		// Drop the message, but take its results of submissions. They remain valid, and dropping them would delay their
		// confirms until the session resumes.
		c.mu.Unlock()
		c.takeResults(m.Term, m.Results)
		return
	}
	switch m.Kind {
	case MsgHello:
		if c.mu.state != disconnected { // If the lane has broken, ignore the answer: a new MsgHello follows.
			c.mu.state = greeting
			if m.greeting() == c.mu.greetings { // After the answer to an older MsgHello, the Client keeps waiting.
				took := c.Now().Sub(c.mu.greetedAt)
				c.mu.state = accepted
				c.mu.timeout = min(max(helloTimeout, 2*took), maxHelloTimeout) // for the answer to the next MsgHello
			}
		}
		c.accepted.Broadcast()
		c.mu.Unlock()
		c.OnAccepted()
	case MsgNotLeader:
		c.disconnect()
		c.mu.Unlock()
	case MsgReassigned:
		c.reassigned(m)
		c.mu.Unlock()
	case MsgResumed:
		// After a pause of this process, the connections hold deliveries back, because the leader may have given those
		// messages to other consumers. The leader lists such messages in MsgReassigned, and MsgResumed ends that list.
		// mu.epoch counts the pauses. If this is the first complete list for that epoch, tell the connections to
		// check their held-back deliveries again.
		wasUnknown := !c.mu.ownerships.known(c.mu.epoch)
		c.mu.ownerships.finish(c.mu.epoch)
		c.mu.Unlock()
		if wasUnknown {
			c.OnOwnership()
		}
	case MsgReply:
		// A reply that names a consumer carries its rank among single active consumers. Keep it for the next leader.
		if f := c.mu.consumers.all[m.Consumer.ID]; f != nil {
			f.Precedence = m.Consumer.Precedence
			f.resuming = false
		}
		w := c.answered(m)
		c.mu.Unlock()
		if w != nil {
			w.answer(m)
		}
	case MsgDeliver:
		c.deliver(m)
		c.takeResults(m.Term, m.Results)
	case MsgCancelled:
		c.cancelled(m.Consumer.ID)
	case MsgTurn:
		c.turnChanged(m)
	case MsgResults:
		c.mu.Unlock()
		c.takeResults(m.Term, m.Results)
	default:
		c.mu.Unlock()
	}
}

// cancelled removes a consumer, and tells its connection. REQUIRES: mu held. cancelled unlocks mu.
func (c *Client) cancelled(id queue.ConsumerID) {
	f := c.mu.consumers.all[id]
	c.mu.consumers.remove(id)
	c.mu.Unlock()
	if f != nil {
		// f.resuming is still set if this cancel answers the MsgAttach of a resuming session. The consumer then ended
		// while it was attached to no leader, so its queue may have been lost rather than deleted.
		f.to.Cancelled(id, f.resuming)
	}
}

func (c *Client) takeResults(term uint64, results []Result) {
	for _, r := range results {
		c.completed(term, r.Seq, r.outcome(c.Group))
	}
}

// answered removes and returns the call that m answers. It returns nil if that call was
// withdrawn. REQUIRES: mu held.
func (c *Client) answered(m *Message) *call {
	w := c.mu.calls.all[m.Call]
	c.mu.calls.remove(m.Call)
	if w != nil && w.message.Kind == MsgGet {
		// Record the delivery under the same lock, so that resuming the session can't miss the delivery.
		// The epoch lets the connection notice a pause of this process between now and its write to the socket.
		m.epoch = c.mu.epoch
		for i := range m.Deliveries {
			c.mu.channels.delivered(&m.Deliveries[i], true) // true stands for basic.get
		}
	}
	return w
}

// deliver passes deliveries to their connections, in two passes. With mu held, it records each delivery, so that a
// resumption can report it to the leader. It then unlocks mu, and calls the connections.
//
// Adjacent deliveries for the same connection are passed as one batch, called a part. For example, deliveries for the
// connections A, A, B, A make the three parts [0:2], [2:3] and [3:4].
//
// REQUIRES: mu held. deliver unlocks mu.
func (c *Client) deliver(m *Message) {
	// A part is m.Deliveries[start:end]. If its receiver is nil, those deliveries are dropped.
	type part struct {
		to         *Receiver
		start, end int
	}
	var parts []part
	c.keepBodies(m)
	for i := range m.Deliveries {
		d := &m.Deliveries[i]
		f := c.mu.consumers.all[d.Consumer]
		if f == nil {
			parts = append(parts, part{nil, i, i + 1})
			continue // The delivery's channel is closed by now.
		}
		c.mu.channels.delivered(d, false)
		if f.NoAck {
			f.unwritten.Add(d.Message)
		}
		// The connection calls Client.Credit when it has written the delivery, which lowers this count again.
		f.uncredited++
		if n := len(parts); n > 0 && parts[n-1].to == f.to {
			parts[n-1].end = i + 1
		} else {
			parts = append(parts, part{f.to, i, i + 1})
		}
	}
	epoch := c.mu.epoch
	c.mu.Unlock()
	for _, p := range parts {
		if p.to != nil {
			p.to.Deliver(m.Deliveries[p.start:p.end], epoch)
		}
	}
}

// keepBodies keeps the bodies that came with deliveries. REQUIRES: mu held.
func (c *Client) keepBodies(m *Message) {
	if len(m.Bodies) > 0 && m.Term == c.mu.term {
		c.mu.inlineBodies.put(m)
		c.hasBodies.Store(true)
	}
}

// TakeBody returns a body that came with a delivery. A body can be taken once for each delivery that
// carried it.
func (c *Client) TakeBody(ref entry.Ref) ([]byte, bool) {
	if !c.hasBodies.Load() {
		return nil, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	body, ok := c.mu.inlineBodies.take(ref)
	c.hasBodies.Store(len(c.mu.inlineBodies.bodies) > 0)
	return body, ok
}

// HasBody reports whether TakeBody would return a body.
func (c *Client) HasBody(ref entry.Ref) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mu.inlineBodies.bodies[ref].from != nil
}
