package gateway

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/queue"
)

// Receive handles a message from a broker. It ignores messages unless they come from the current term's leader.
//
// Each resumption of the session begins with a numbered greeting. Only the answer to the latest one puts the Client
// into the state "accepted". Until then, Receive handles only Accepted, NotLeader and results. The leader has sent any
// other message before it got the latest greeting, and will repeat or requeue its deliveries. So Receive drops the
// message. Accepting it could strand a delivery:
//
//  1. The leader answers a Get. That answer is still in flight when the Client resumes.
//  2. The Client repeats the call, and the leader answers again.
//  3. If the first answer ended the call, the delivery in the second answer would reach no AMQP client.
func (c *Client) Receive(from string, m groupmsg.Message) {
	c.mu.Lock()
	if m.Term != c.mu.link.term || from != c.mu.link.leader || c.mu.err != nil {
		c.mu.Unlock()
		return
	}
	switch body := m.Body.(type) {
	case groupmsg.Accepted:
		c.mu.link.answered(body)
		c.accepted.Broadcast()
		c.mu.Unlock()
		c.OnAccepted()
	case groupmsg.NotLeader:
		c.mu.link.disconnect()
		c.mu.Unlock()
	default:
		if c.mu.link.state == accepted {
			c.receiveAndUnlock(m)
		} else {
			c.mu.Unlock()
		}
	}
	// Results are valid in any state. Dropping them too would delay their confirms until the session resumes.
	for _, r := range resultsIn(m.Body) {
		c.confirm(report{term: m.Term, seq: r.Seq, outcome: r.Outcome})
	}
}

func resultsIn(b groupmsg.Body) groupmsg.Results {
	switch b := b.(type) {
	case groupmsg.Results:
		return b
	case groupmsg.Deliver:
		return b.Results
	}
	return nil
}

// receiveAndUnlock handles a message from a leader that has accepted the Client. Each case updates the session, unlocks
// mu, and then runs the callbacks that must not run under that lock. REQUIRES: mu held.
func (c *Client) receiveAndUnlock(m groupmsg.Message) {
	switch body := m.Body.(type) {
	case groupmsg.Deliver:
		c.Inline.put(body.Deliveries, body.Bodies)
		var onStack [4]deliveryBatch
		batches, epoch := c.mu.recordDeliveries(onStack[:0], body.Deliveries), c.mu.epoch
		c.mu.Unlock()
		for _, b := range batches {
			b.to.Deliver(body.Deliveries[b.start:b.end], c.Group, epoch)
		}
	case *groupmsg.Reply:
		if body.Err() == groupmsg.ErrMoved {
			c.repeatSoon(c.mu.calls.all[m.Call])
			c.mu.Unlock()
			return
		}
		c.replyAndUnlock(m.Call, body)
	case groupmsg.Reassigned:
		c.mu.reassigned(body)
		c.mu.Unlock()
	case groupmsg.Resumed:
		wasUnknown := !c.mu.ownerships.known(c.mu.epoch)
		c.mu.ownerships.finish(c.mu.epoch)
		c.mu.Unlock()
		if wasUnknown {
			c.OnOwnership() // The connections have held their deliveries back since a pause: see Ownership.
		}
	case groupmsg.Cancelled:
		c.cancelAndUnlock(body.Consumer, nil)
	case groupmsg.SetTurn:
		c.mu.consumers.turnChanged(body)
		c.mu.Unlock()
	default:
		c.mu.Unlock()
	}
}

// replyAndUnlock handles the reply to a call, or a notice of a consumer's new rank. REQUIRES: mu held.
func (c *Client) replyAndUnlock(number uint64, reply *groupmsg.Reply) {
	rank := reply.Attached()
	activated := c.mu.consumers.activationBy(rank)
	answered := c.mu.takeAnswered(number, reply)
	if answered != nil {
		got := reply.Got()
		c.Inline.put(got.Deliveries, got.Bodies)
	}
	c.mu.Unlock()
	if activated != nil {
		activated.Activated(rank.Consumer, queue.IsActive(rank.Precedence))
	}
	if answered != nil {
		answered.answer(c, reply)
	}
}

// takeAnswered records a reply, and removes and returns its call. It returns nil if that call was withdrawn.
func (cs *clientSession) takeAnswered(number uint64, reply *groupmsg.Reply) *call {
	cs.consumers.noteAttached(reply.Attached())
	answered := cs.calls.all[number]
	cs.calls.remove(number)
	if answered != nil && is[groupmsg.Get](answered) {
		// Record the delivery under the same lock, so that resuming the session can't miss the delivery.
		// The epoch lets the connection notice a pause of this process between now and its write to the socket.
		answered.answeredIn = cs.epoch
		deliveries := reply.Got().Deliveries
		for i := range deliveries {
			cs.channels.delivered(&deliveries[i], byGet)
		}
	}
	return answered
}

// deliveryBatch stands for the deliveries from start to end, which all go to one connection.
type deliveryBatch struct {
	to         *Receiver
	start, end int
}

// recordDeliveries records deliveries, so that a resuming session can report them. It appends the
// batches in which the connections must get them: deliveries for the connections A, A, B, A make three batches.
func (cs *clientSession) recordDeliveries(batches []deliveryBatch, deliveries []queue.Delivery) []deliveryBatch {
	for i := range deliveries {
		d := &deliveries[i]
		f := cs.consumers.all[d.Consumer]
		if f == nil {
			continue // The delivery's channel is closed by now.
		}
		cs.channels.delivered(d, d.Consumer)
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
	if cs.link.held.needsRoomAfter(deliveries, cs.channels, &cs.consumers) {
		cs.link.flush()
	}
	return batches
}
