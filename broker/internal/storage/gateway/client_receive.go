package gateway

import "github.com/mirrormq/mirrormq/internal/model/entry"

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
// Each case updates the Client's state, unlocks mu, and then runs the callbacks that must not run under that lock.
func (c *Client) Receive(from string, m *Message) {
	c.mu.Lock()
	if m.Term != c.mu.term || from != c.mu.leader || c.mu.err != nil {
		c.mu.Unlock()
		return
	}
	if c.mu.state != accepted && m.Kind != MsgHello && m.Kind != MsgNotLeader {
		c.mu.Unlock()
		c.takeResults(m) // They remain valid. Dropping them too would delay their confirms until the session resumes.
		return
	}
	switch m.Kind {
	case MsgHello:
		c.helloAnswered(m)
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
		wasUnknown := !c.mu.ownerships.known(c.mu.epoch)
		c.mu.ownerships.finish(c.mu.epoch)
		c.mu.Unlock()
		if wasUnknown {
			c.OnOwnership() // The connections have held their deliveries back since a pause: see Ownership.
		}
	case MsgReply:
		if m.isMoved() {
			c.repeatSoon(c.mu.calls.all[m.Call])
			c.mu.Unlock()
			return
		}
		c.mu.consumers.noteReply(m)
		answered := c.takeAnswered(m)
		c.mu.Unlock()
		if answered != nil {
			answered.answer(c, m)
		}
	case MsgDeliver:
		var onStack [4]deliveryBatch
		batches := c.recordDeliveries(onStack[:0], m)
		if c.mu.held.needsRoomAfter(m.Deliveries, c.mu.channels, &c.mu.consumers) {
			c.sendWaiting()
		}
		epoch := c.mu.epoch
		c.mu.Unlock()
		for _, b := range batches {
			b.to.Deliver(m.Deliveries[b.start:b.end], c.Group, epoch)
		}
		c.takeResults(m)
	case MsgCancelled:
		c.cancelAndUnlock(m.Consumer.ID, nil)
	case MsgTurn:
		c.mu.consumers.turnChanged(m)
		c.mu.Unlock()
	case MsgResults:
		c.mu.Unlock()
		c.takeResults(m)
	default:
		c.mu.Unlock()
	}
}

// helloAnswered handles the leader's answer to a MsgHello. REQUIRES: mu held.
func (c *Client) helloAnswered(m *Message) {
	switch {
	case c.mu.state == disconnected: // The lane has broken since, so a new MsgHello follows.
	case m.greeting() != c.mu.greetings: // This answers an older MsgHello.
		c.mu.state = greeting
	default:
		took := c.Now().Sub(c.mu.greetedAt)
		c.mu.state = accepted
		c.mu.timeout = min(max(helloTimeout, 2*took), maxHelloTimeout) // for the answer to the next MsgHello
	}
}

// takeResults completes the submissions whose results a message carries.
func (c *Client) takeResults(m *Message) {
	for _, r := range m.Results {
		c.completed(m.Term, r.Seq, r.outcome(c.Group))
	}
}

// takeAnswered removes and returns the call that m answers. It returns nil if that call was
// withdrawn. REQUIRES: mu held.
func (c *Client) takeAnswered(m *Message) *call {
	answered := c.mu.calls.all[m.Call]
	c.mu.calls.remove(m.Call)
	if answered != nil && answered.message.Kind == MsgGet {
		// Record the delivery under the same lock, so that resuming the session can't miss the delivery.
		// The epoch lets the connection notice a pause of this process between now and its write to the socket.
		m.epoch = c.mu.epoch
		for i := range m.Deliveries {
			c.mu.channels.delivered(&m.Deliveries[i], byGet)
		}
	}
	return answered
}

// deliveryBatch stands for Message.Deliveries[start:end], which all go to one connection.
type deliveryBatch struct {
	to         *Receiver
	start, end int
}

// recordDeliveries records the deliveries of a MsgDeliver, so that a resuming session can report them. It appends the
// batches in which the connections must get them: deliveries for the connections A, A, B, A make three batches.
// REQUIRES: mu held.
func (c *Client) recordDeliveries(batches []deliveryBatch, m *Message) []deliveryBatch {
	c.keepBodies(m)
	for i := range m.Deliveries {
		d := &m.Deliveries[i]
		f := c.mu.consumers.all[d.Consumer]
		if f == nil {
			continue // The delivery's channel is closed by now.
		}
		c.mu.channels.delivered(d, d.Consumer)
		if f.NoAck {
			f.unwritten.Add(d.Message)
		}
		f.uncredited++
		if last := len(batches) - 1; last >= 0 && batches[last].to == f.to && batches[last].end == i {
			batches[last].end++
		} else {
			batches = append(batches, deliveryBatch{to: f.to, start: i, end: i + 1})
		}
	}
	return batches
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
