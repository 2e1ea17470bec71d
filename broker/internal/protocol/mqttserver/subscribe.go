package mqttserver

import (
	"cmp"
	"context"
	"math"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

// This file handles SUBSCRIBE and UNSUBSCRIBE. There are three kinds of subscription:
//
//	kind                      its messages come from                          started by   saved in the session
//	shared                    one queue that all its members consume          share        yes
//	of a persistent session   one of the session's two queues, chosen by QoS  bind         yes
//	of a clean session        the hub, which serves a vhost on this broker    joinHub      no
//
// The method unbind ends all three. To "list" a subscription is to put it into c.subscriptions, from which the session
// is saved. Changes to the stored session collect in c.batch, until connection.commit saves them.

const (
	// maxSubscriptions bounds the subscriptions of a session.
	maxSubscriptions = 10_000
	// consumeTime is how long a connection waits for its session's queue, while the former connection has it.
	consumeTime = 20 * time.Second
)

// changeSubscriptions handles SUBSCRIBE and UNSUBSCRIBE.
func (c *connection) changeSubscriptions(ctx context.Context, p mqtt.Packet) error {
	id, list, err := p.Subscriptions(c.version)
	if err == nil {
		err = c.commit(ctx) // Finish the earlier packets first.
	}
	if err != nil {
		return err
	}
	if p.Kind == mqtt.KindSubscribe {
		return c.subscribe(ctx, id, list)
	}
	results := make([]mqtt.Reason, len(list))
	var ended []*subscription
	for i, given := range list {
		s := c.subscriptions[given.Filter]
		if s == nil {
			results[i] = mqtt.NoSubscription
			continue
		}
		c.unlist(s)
		ended = append(ended, s)
		if c.persistent || s.isShared {
			c.batch.parts |= mqttstate.SubscriptionsPart
		}
		if err := c.unbind(ctx, s); err != nil {
			return err
		}
	}
	c.divideSharedIDs() // The remaining shared queues get new ranges of packet ids.
	if err = c.commitEnded(ctx, ended...); err == nil {
		c.send(func(dst []byte) []byte { return mqtt.AppendResults(dst, c.version, mqtt.KindUnsubAck, id, results) })
	}
	return err
}

// commitEnded saves the session without some subscriptions, and deletes the shared queues that have lost their last member.
func (c *connection) commitEnded(ctx context.Context, ended ...*subscription) error {
	err := c.commit(ctx)
	if err == nil {
		c.WaitFor(func() { err = c.server.Sessions.DeleteQueues(ctx, c.vhost, nil, sharedQueues(ended)) })
	}
	return err
}

// subscribe handles SUBSCRIBE, in these steps:
//
//  1. Pause the sender, so that SUBACK and the retained messages precede newer messages.
//  2. Start each subscription (replace), and note its result for SUBACK.
//  3. Commit the session. If retained messages are wanted, catchesUp forces a commit even for an empty batch. That
//     brings this broker's topology up to date, which may lack a message that was retained before step 2.
//  4. Collect the retained messages. A message that is published after SUBACK must not also come as a retained one.
//  5. Send SUBACK, and resume the sender with the retained messages.
//
// A bad filter or an exceeded limit in step 2 only fails that subscription. A missing right also ends the connection,
// as in RabbitMQ, but only after SUBACK. Any other error ends it at once.
func (c *connection) subscribe(ctx context.Context, id uint16, list []mqtt.Subscription) (refusal error) {
	c.sender.pause()
	results := make([]mqtt.Reason, len(list))
	var wantRetained []*subscription
	for i, given := range list {
		s, old := newSubscription(c, given), c.subscriptions[given.Filter]
		switch {
		case s == nil:
			results[i] = mqtt.BadFilter
		case old == nil && (len(c.subscriptions) >= maxSubscriptions || !c.admitSubscription(s)):
			results[i] = mqtt.QuotaExceeded
		default:
			if err := c.replace(ctx, old, s); err != nil {
				results[i] = reasonOf(err).Reason
				if results[i] != mqtt.NotAuthorized {
					return err
				}
				refusal = err
				continue
			}
			results[i] = mqtt.Reason(s.Options.QoS()) // The code for success is the granted QoS.
			if !s.isShared && s.Options.WantsRetained(old == nil) {
				wantRetained = append(wantRetained, s)
			}
		}
	}
	c.batch.catchesUp = len(wantRetained) > 0
	if err := c.commit(ctx); err != nil {
		return err
	}
	var retained []outgoing
	size := 0
	for _, s := range wantRetained {
		before := len(retained)
		retained = c.appendRetained(retained, s)
		size += sizeOf(retained[before:])
		if size > maxWaiting {
			return errBacklog
		}
	}
	c.send(func(dst []byte) []byte { return mqtt.AppendResults(dst, c.version, mqtt.KindSubAck, id, results) })
	c.divideSharedIDs()
	c.sender.resume(retained)
	return refusal
}

// replace starts the subscription s. It then ends "old", the client's former subscription with the same filter,
// unless that is nil. With this order, the filter has a binding at all times. For example, a persistent session raises
// the QoS of a/b from 0 to 1: its second queue is bound before its queue for QoS 0 is unbound.
//
// A shared subscription keeps its queue and its consumer, so "old" needs no end: s just takes its place in the channel.
func (c *connection) replace(ctx context.Context, old, s *subscription) error {
	if err := c.Access().May(s.queue(), users.Configure, users.Write, users.Read); err != nil {
		return err
	}
	if err := c.Access().MayBind(c.server.Exchange, s.key); err != nil {
		return err
	}
	c.list(s)
	if s.isShared {
		return c.share(ctx, old, s)
	}
	var err error
	if c.persistent {
		c.batch.parts |= mqttstate.SubscriptionsPart
		c.sender.add(s)
		if err = c.bind(ctx, s); err != nil {
			c.relist(old, s)
		}
	} else {
		c.WaitFor(func() { err = c.joinHub(ctx, s) })
	}
	if err == nil && old != nil {
		err = c.unbind(ctx, old)
	}
	return err
}

// share starts a shared subscription. It saves a new subscription in the session before it uses the queue. Otherwise
// another member that leaves could take itself for the last one, and delete the queue.
func (c *connection) share(ctx context.Context, old, s *subscription) error {
	c.batch.parts |= mqttstate.SubscriptionsPart
	if old == nil {
		if err := c.commit(ctx); err != nil {
			return err
		}
	}
	failure := c.bind(ctx, s)
	if failure == nil {
		return nil
	}
	c.relist(old, s)
	c.batch.parts |= mqttstate.SubscriptionsPart
	return cmp.Or(c.commitEnded(ctx, s), failure)
}

// relist removes a failed subscription from c.subscriptions, and restores the former one, which may be nil. A later
// save of the session would otherwise store the failed subscription.
func (c *connection) relist(old, failed *subscription) {
	c.unlist(failed)
	if old != nil {
		c.list(old)
	}
}

func (c *connection) unlist(s *subscription) {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	delete(c.subscriptions, s.Filter)
}

// list adds a subscription to c.subscriptions. After one with No Local, the client's publishes carry its origin, by
// which the broker recognizes them as the client's own.
func (c *connection) list(s *subscription) {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	base.Put(&c.subscriptions, s.Filter, s)
	c.sendsOrigin = c.sendsOrigin || s.Options.NoLocal()
}

// bind makes a subscription's messages reach its queue, and the client.
func (c *connection) bind(ctx context.Context, s *subscription) error {
	ch, err := c.consume(ctx, s.queue(), s)
	if err != nil {
		return err
	}
	if b := c.bindingOf(s); !c.server.hasBinding(&b) {
		return c.changeBinding(ctx, ch, b, true)
	}
	// This broker has the binding already. Wait until the other brokers route by it too.
	c.WaitFor(func() { err = c.server.Store.EnforceRoutes(ctx) })
	return err
}

func (c *connection) bindingOf(s *subscription) topology.Binding {
	return topology.Binding{Vhost: c.vhost, Source: c.server.Exchange, Destination: s.queue(), RoutingKey: s.key}
}

func (s *Server) hasBinding(b *topology.Binding) (has bool) {
	s.Store.View(func(t *topology.State) { has = t.HasBinding(b) })
	return has
}

// unbind ends a subscription that the connection no longer lists.
func (c *connection) unbind(ctx context.Context, s *subscription) (err error) {
	name := s.queue()
	ch := c.consumers[name]
	switch {
	case s.isShared:
		// Apply the client's acknowledgements first, because closing the channel requeues its unsettled messages.
		chores := c.sender.takeSettlements()
		chores.settle()
		ch.Close(func(dst []byte) []byte { return dst }) // MQTT has no packet for a closed channel.
		ch.Await()
		ch.Forget()
		delete(c.consumers, name)
		return nil
	case !c.persistent:
		c.WaitFor(func() { c.hub.remove(ctx, s) })
		return nil
	case c.sender.remove(s): // Another subscription needs the binding: the filters a/b and a.b can share one.
		return nil
	}
	// Look the bindings up, because a binding that was imported from RabbitMQ has arguments, which bindingOf lacks.
	var bindings []topology.Binding
	c.server.Store.View(func(t *topology.State) { bindings = t.BindingsToQueue(c.vhost, name) })
	for _, b := range bindings {
		if err == nil && b.Source == c.server.Exchange && b.RoutingKey == s.key {
			err = c.changeBinding(ctx, ch, b, false)
		}
	}
	return err
}

// qosOfQueue returns the highest QoS at which a queue's messages are sent. c.queues[0] is the queue for QoS 0.
func (c *connection) qosOfQueue(name string) byte {
	if name == c.queues[0] {
		return 0
	}
	return 2
}

// consume returns the channel that consumes a queue. The connection has one for each queue (c.consumers), which serves
// all subscriptions of that queue. If there is none yet, consume opens it, declares the queue if it is missing, and
// starts the consumer. It waits up to consumeTime while another consumer excludes this one.
//
// s is nil when a reconnected client resumes its session's queue. consume then declares nothing, because a new queue
// would lack the bindings.
func (c *connection) consume(ctx context.Context, name string, s *subscription) (ch *channel, err error) {
	ch, isShared := c.consumers[name], s != nil && s.isShared
	isNew := ch == nil
	if isNew {
		if ch, err = c.openChannel(); err != nil {
			return nil, err
		}
		ch.qos = c.qosOfQueue(name)
		base.Put(&c.consumers, name, ch)
	}
	if isShared {
		ch.share.Store(s)
	}
	if !isNew {
		return ch, nil
	}
	if s != nil {
		if err := c.declare(ctx, ch, name); err != nil {
			return nil, err
		}
	}
	ch.SetPrefetch(uint32(c.sender.window))
	// An exclusive consumer keeps the order: while the client's former connection holds unacked messages, this one
	// must not get later ones.
	spec := messaging.ConsumerSpec{Queue: name, Tag: name, Exclusive: !isShared}
	// Retry with growing pauses while another consumer has the queue. Any other result, also success, ends the loop.
	for began := time.Now(); ; {
		err = ch.finish(ch.Consume(ctx, spec, func(string) {}))
		if amqp.KindOf(err) != amqp.KindExclusiveUse {
			return ch, err
		}
		waited := time.Since(began)
		c.WaitFor(func() { err = base.Sleep(ctx, pollTime+waited/4) })
		if err != nil || waited > consumeTime || c.State() != messaging.Running {
			return nil, mqtt.Errorf(mqtt.Unavailable, "the queue %q has another consumer", name)
		}
	}
}

// declare declares a missing queue. Normally the steward deletes the queue when its session expires. The queue's
// x-expires is only a fallback for a queue that is left over: it applies only while no session has the queue. So its
// value ignores this session's expiry, and is a little more than the longest expiry that any session may have.
func (c *connection) declare(ctx context.Context, ch *channel, name string) error {
	exists := false
	c.server.Store.View(func(t *topology.State) { exists = t.Queue(c.vhost, name) != nil })
	if exists {
		return nil
	}
	q := declare.QueueSpec{Name: name, Durable: true, SkipCounts: true}
	// Both constants are in seconds. Ten years is the broker's limit for x-expires.
	const margin, tenYears = 60, 315_360_000
	seconds := int64(c.server.MaxExpiry) + margin
	allSessionsExpire := c.server.MaxExpiry != math.MaxUint32
	if allSessionsExpire && seconds < tenYears {
		q.Arguments = amqp.Table{"x-expires": 1000 * seconds}
	}
	return ch.finish(ch.Declarer.DeclareQueue(ctx, q, func(declare.QueueInfo) {}))
}
