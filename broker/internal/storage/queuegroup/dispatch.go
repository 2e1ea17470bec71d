package queuegroup

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/queue"
)

// dispatch gives ready messages to consumers. queue.Dispatcher decides which consumer gets which
// message.
func (g *Group) dispatch() {
	g.dispatcher.NewlyActive(g.activate)
	g.dispatcher.DispatchPending(g.deliver)
}

// activate notifies a gateway that its consumer has become the queue's single active consumer. The
// notice precedes any delivery. To keep the queue's order, the consumer waits until its
// predecessor's messages are requeued.
func (g *Group) activate(id queue.ConsumerID) {
	if len(g.ownOps) > 0 {
		g.proposeOwn()
	}
	g.pauseUntilApplied(id)
	if g.isLeaving(g.consumers.byID[id]) {
		// This consumer is about to follow the queue to its new group, and must not overtake the
		// consumer that is active there.
		g.dispatcher.Pause(id)
		return
	}
	g.consumers.byID[id].session.gateway.Send(g.attachReply(id, nil))
}

// attachReply returns a reply with a consumer's rank (its queue.Consumer.Precedence). The gateway keeps
// the rank for the next leader, so that the same consumer stays active after a change of leader.
func (g *Group) attachReply(id queue.ConsumerID, err error) *gateway.Message {
	return gateway.NewAttachReply(id, g.dispatcher.Precedence(id), err)
}

// deliver buffers a delivery, which is sent to its gateway at the end of the round.
func (g *Group) deliver(d queue.Delivery) {
	c := g.consumers.byID[d.Consumer]
	if d.NoAck {
		c.unwritten.Add(d.Message)
		c.traffic.DeliveredNoAck++
	} else {
		c.traffic.Delivered++
	}
	if d.Redelivered {
		c.traffic.Redelivered++
	}
	if len(c.session.pending) == 0 {
		g.receivers = append(g.receivers, c.session)
	}
	c.session.pending = append(c.session.pending, d)
}

func (g *Group) sendDeliveries() {
	for _, to := range g.receivers {
		g.send(to.gateway, to.pending)
		clear(to.pending)
		to.pending = to.pending[:0]
	}
	clear(g.receivers)
	g.receivers = g.receivers[:0]
}

// send sends deliveries to a gateway.
func (g *Group) send(to *gateway.Session, deliveries []queue.Delivery) {
	to.Deliver(deliveries, g.inlineBodies(to, deliveries))
}
