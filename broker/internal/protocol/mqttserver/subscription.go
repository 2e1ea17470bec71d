package mqttserver

import (
	"cmp"
	"context"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// This file starts and ends one subscription. There are three kinds:
//
//	kind                      its messages come from                          saved in the session
//	shared                    one queue that all its members consume          yes
//	of a persistent session   one of the session's two queues, chosen by QoS  yes
//	of a clean session        the hub, which serves a vhost on this broker    no
//
// To "list" a subscription is to put it into c.subscriptions, from which the session is saved. Changes to the stored
// session collect in c.batch, until connection.commit saves them.

// start starts the subscription. It then ends "old", the client's former subscription with the same filter, unless
// that is nil. With this order, the filter has a binding at all times. For example, a persistent session raises the
// QoS of a/b from 0 to 1: its second queue is bound before its queue for QoS 0 is unbound.
func (s *subscription) start(ctx context.Context, old *subscription) (err error) {
	c := s.conn
	if err := c.Access().May(s.queue(), users.Configure, users.Write, users.Read); err != nil {
		return err
	}
	if err := s.mayRead(); err != nil {
		return err
	}
	c.list(s)
	switch {
	case s.isShared:
		return s.startShared(ctx, old) // The queue and its consumer stay, so old needs no end.
	case c.persistent:
		err = s.startPersistent(ctx, old)
	default:
		c.WaitFor(func() { err = c.joinHub(ctx, s) })
	}
	if err != nil || old == nil {
		return err
	}
	return old.end(ctx)
}

func (s *subscription) startPersistent(ctx context.Context, old *subscription) error {
	c := s.conn
	c.batch.parts |= mqttstate.SubscriptionsPart
	c.sender.add(s)
	err := s.bind(ctx)
	if err != nil {
		c.relist(old, s)
	}
	return err
}

// startShared saves a new subscription in the session before it uses the queue. Otherwise another member that leaves
// could take itself for the last one, and delete the queue.
func (s *subscription) startShared(ctx context.Context, old *subscription) error {
	c := s.conn
	c.batch.parts |= mqttstate.SubscriptionsPart
	if old == nil {
		if err := c.commit(ctx); err != nil {
			return err
		}
	}
	failure := s.bind(ctx)
	if failure == nil {
		return nil
	}
	c.relist(old, s)
	c.batch.parts |= mqttstate.SubscriptionsPart
	return cmp.Or(c.commitEnded(ctx, s), failure)
}

// bind makes the subscription's messages reach its queue, and the client.
func (s *subscription) bind(ctx context.Context) error {
	c := s.conn
	ch, err := s.consumer(ctx)
	if err != nil {
		return err
	}
	if b := s.binding(); !c.server.hasBinding(&b) {
		return c.changeBinding(ctx, ch, b, true)
	}
	// This broker has the binding already. Wait until the other brokers route by it too.
	c.WaitFor(func() { err = c.server.Store.EnforceRoutes(ctx) })
	return err
}

// consumer returns the channel that consumes the subscription's queue. One channel serves all subscriptions of a queue.
// If there is none yet, consumer opens it, declares the queue if it is missing, and begins to consume.
func (s *subscription) consumer(ctx context.Context) (*channel, error) {
	name := s.queue()
	if ch := s.conn.consumers[name]; ch != nil {
		ch.noteIfShared(s)
		return ch, nil
	}
	ch, err := s.conn.openConsumer(name)
	if err != nil {
		return nil, err
	}
	ch.noteIfShared(s)
	if err := ch.declare(ctx, name); err != nil {
		return nil, err
	}
	return ch, ch.consume(ctx, name)
}

func (s *subscription) binding() topology.Binding {
	return topology.Binding{Vhost: s.conn.vhost, Source: s.conn.server.Exchange, Destination: s.queue(), RoutingKey: s.key}
}

func (s *Server) hasBinding(b *topology.Binding) (has bool) {
	s.Store.View(func(t *topology.State) { has = t.HasBinding(b) })
	return has
}

// end ends a subscription that the connection no longer lists.
func (s *subscription) end(ctx context.Context) error {
	switch c := s.conn; {
	case s.isShared:
		s.endShared()
	case c.persistent:
		return s.endPersistent(ctx)
	default:
		c.WaitFor(func() { c.member.hub.unsubscribe(ctx, s) })
	}
	return nil
}

func (s *subscription) endShared() {
	c, name := s.conn, s.queue()
	ch := c.consumers[name]
	// Apply the client's acknowledgements first, because closing the channel requeues its unsettled messages.
	chores := c.sender.takeSettlements()
	chores.settle()
	ch.Close(func(dst []byte) []byte { return dst }) // MQTT has no packet for a closed channel.
	ch.Await()
	ch.Forget()
	delete(c.consumers, name)
}

func (s *subscription) endPersistent(ctx context.Context) error {
	c, name := s.conn, s.queue()
	if isStillNeeded := c.sender.remove(s); isStillNeeded { // The filters a/b and a.b can share one binding.
		return nil
	}
	// Look the bindings up, because a binding that was imported from RabbitMQ has arguments, which s.binding lacks.
	var bindings []topology.Binding
	c.server.Store.View(func(t *topology.State) { bindings = t.BindingsToQueue(c.vhost, name) })
	for _, b := range bindings {
		if b.Source != c.server.Exchange || b.RoutingKey != s.key {
			continue
		}
		if err := c.changeBinding(ctx, c.consumers[name], b, false); err != nil {
			return err
		}
	}
	return nil
}

// list adds a subscription to c.subscriptions. After one with No Local, the client's publishes carry its origin, by
// which the broker recognizes them as the client's own.
func (c *connection) list(s *subscription) {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	base.Put(&c.subscriptions, s.Filter, s)
	c.sendsOrigin = c.sendsOrigin || s.Options.NoLocal()
}

func (c *connection) unlist(s *subscription) {
	c.sender.mu.Lock()
	defer c.sender.mu.Unlock()
	delete(c.subscriptions, s.Filter)
}

// relist removes a failed subscription from c.subscriptions, and restores the former one, which may be nil. A later
// save of the session would otherwise store the failed subscription.
func (c *connection) relist(old, failed *subscription) {
	c.unlist(failed)
	if old != nil {
		c.list(old)
	}
}
