package mqttserver

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/protocol/mqttsessions"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Each limit is checked twice. The check before the commit keeps a hopeless change out of the log, and can refuse a
// single filter. It can't see the changes that are on their way, so the submission also carries the limit.

// maxSubscriptionSize is at least the size of a subscription's queue and binding, in bytes.
const maxSubscriptionSize = 4 << 10

// pendingRetain is a retained message in a batch.
type pendingRetain struct {
	*mqttstate.Retained
	then   int    // how much of batch.then belongs to earlier packets
	number uint32 // see answer.retained
	id     uint16 // the packet id at QoS 2, and otherwise 0
}

// checkLimit runs one of the topology's checks, and returns its refusal.
func (s *Server) checkLimit(check func(*topology.State, mqttstate.Limits) topology.OpResult) error {
	limits := s.Store.MQTTLimits()
	var result topology.OpResult
	s.Store.View(func(t *topology.State) { result = check(t, limits) })
	return mqttsessions.RefusalOf(result)
}

// growthBy returns by how many bytes a message grows the retained ones. It fails unless that fits beside more bytes.
func (s *Server) growthBy(vhost string, r *mqttstate.Retained, more int64) (growth int64, err error) {
	err = s.checkLimit(func(t *topology.State, l mqttstate.Limits) topology.OpResult {
		growth = t.MQTT().Of(vhost).RetainedGrowth(r)
		if growth <= 0 {
			return topology.OpResult{}
		}
		return t.MQTT().CheckRetainedLimit(more+growth, l)
	})
	return growth, err
}

// checkRoom returns an error unless sessions of this connection's kind may grow by the given bytes.
func (c *connection) checkRoom(growth int64) error {
	return c.server.checkLimit(func(t *topology.State, l mqttstate.Limits) topology.OpResult {
		return t.MQTT().CheckSessionLimit(c.expiry > 0, growth, l)
	})
}

// admitSubscription reports whether a new subscription fits. If so, it counts the subscription in the batch.
func (c *connection) admitSubscription(s *subscription) bool {
	if !c.persistent && !s.isShared {
		return true
	}
	growth := c.batch.subscribed + int64(len(appendSubscription(nil, s)))
	if c.checkRoom(growth) != nil || c.checkQueueRoom(s) != nil {
		return false
	}
	c.batch.subscribed = growth
	return true
}

func (c *connection) checkQueueRoom(s *subscription) error {
	binding := c.bindingOf(s)
	return c.server.checkLimit(func(t *topology.State, l mqttstate.Limits) topology.OpResult {
		switch {
		case t.HasBinding(&binding):
			return topology.OpResult{}
		case s.isShared && c.expiry == 0:
			return t.MQTT().CheckSessionQueuesLimit(maxSubscriptionSize, mqttstate.WithReserve(l.Queues))
		}
		return t.MQTT().CheckSessionQueuesLimit(maxSubscriptionSize, l.Queues)
	})
}

// limitsOf returns the limits for a batch. Only new retained messages and new subscriptions have one. Other changes must
// not fail: the state of QoS 2, and the subscriptions that a session takes from the bindings of its queues.
func (c *connection) limitsOf(b *batch) (limits mqttstate.Limits) {
	all := c.server.Store.MQTTLimits()
	if len(b.retains) > 0 {
		limits.Retained = all.Retained
	}
	if b.subscribed > 0 {
		limits.Sessions = all.Sessions
	}
	return limits
}

// record commits a batch's changes. If a limit refuses one, record removes that packet and the later ones from the
// batch, saves the session without them, and returns the refusal.
func (c *connection) record(ctx context.Context, b *batch) (refusal, err error) {
	ops, limits := b.ops, c.limitsOf(b)
	if b.parts != 0 {
		ops = topology.AppendChangeSession(ops, c.vhost, c.changeOf(b.parts))
	}
	accepted := 0
	c.WaitFor(func() { accepted, err = c.server.Sessions.RecordWithin(ctx, limits, ops) })
	if !mqttsessions.IsRefusal(err) {
		return nil, err
	}
	refusal, err = err, nil
	if b.ticket != nil {
		accepted -= ticketOps
	}
	c.dropRefused(b, accepted)
	if b.parts != 0 {
		change := c.changeOf(b.parts)
		c.WaitFor(func() { err = c.server.Sessions.Change(ctx, c.vhost, change) })
	}
	return refusal, err
}

// dropRefused keeps only the given number of a batch's retained messages, and the work that precedes the next one.
func (c *connection) dropRefused(b *batch, accepted int) {
	if b.subscribed > 0 {
		b.parts &^= mqttstate.SubscriptionsPart
	}
	refused := b.retains[accepted:]
	b.retains = b.retains[:accepted]
	if len(refused) > 0 {
		b.then = b.then[:refused[0].then]
	}
	for _, r := range refused { // A repeated PUBLISH with a known id would be acknowledged, but not retained.
		delete(c.inbound.sequences, r.id)
	}
}
