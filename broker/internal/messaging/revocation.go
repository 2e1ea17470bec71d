package messaging

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// A consumer ends when its user loses the right to read its queue, or the right to a binding that the client has made
// for it. That ends nothing else, and counts against no message's delivery limit:
//
//  1. A change of the topology, a new token, or a remote backend's timer (package access) puts the rights in doubt.
//  2. The reader checks each consumer again.
//  3. A channel that serves only this subscription is closed with 403. On another channel, the consumer is cancelled.
//     Either way, its unacked messages return to their queue.

// Source is a binding through which a subscription gets its messages.
type Source struct{ Exchange, Key string }

// RightsChanged makes the connections of the given users check their consumers again. An empty list stands for all
// users. It doesn't block, and costs O(connections).
func (s *Service) RightsChanged(users []string) {
	changed := make(map[string]bool)
	for _, user := range users {
		changed[user] = true
	}
	for _, c := range s.connections.unsorted() {
		if c.access.IsWatched() && (len(users) == 0 || changed[c.user]) {
			c.supervisor.RecheckSoon()
		}
	}
}

// endRevoked ends the consumers that the user could no longer start. Only the reader may call it.
func (c *Connection) endRevoked(hasNewToken bool) {
	if subscriber, is := c.peer.(RightsChecker); is {
		subscriber.CheckRights()
	}
	for _, ch := range c.channels.all() {
		ch.Await() // A consumer may be starting.
	}
	for _, s := range c.consumers.allConsumers() {
		if why := s.whyRevoked(); why != nil {
			s.channel.revoke(s, why, hasNewToken)
		}
	}
}

// whyRevoked returns nil while the user may have this consumer. Only the reader may call it.
func (s *consumer) whyRevoked() *amqp.Error {
	c := s.channel.conn
	if s.get || declare.IsReplyQueue(s.queue.Name) { // A reply queue needs no permission.
		return nil
	}
	if why := c.access.RevokedQueue(s.queue.Name); why != nil {
		return why
	}
	if s.binding != nil {
		return c.access.RevokedBinding(s.binding.Exchange, s.binding.Key)
	}
	return c.checkOwnBindings(s.queue)
}

// checkOwnBindings refuses an exclusive queue with a binding that the user could no longer make. The bindings of other
// queues don't count, because another user may have made them for this one.
func (c *Connection) checkOwnBindings(q *topology.Queue) *amqp.Error {
	if !q.Exclusive {
		return nil
	}
	var bindings []topology.Binding
	c.service.metadata.View(func(s *topology.State) { bindings = s.BindingsToQueue(q.Vhost, q.Name) })
	for _, b := range bindings {
		if b.Source == "" { // The default exchange's binding needs no right.
			continue
		}
		if why := c.access.RevokedBinding(b.Source, b.RoutingKey); why != nil {
			return why
		}
	}
	return nil
}

// revoke ends a consumer. Only the reader may call it.
func (ch *Channel) revoke(s *consumer, why *amqp.Error, hasNewToken bool) {
	c := ch.conn
	ch.Await() // Another consumer of the channel may be ending.
	c.submitter.flush()
	if !ch.IsOpen() || c.consumers.consumerByTag(ch, s.tag) != s {
		return
	}
	c.log.Info("a consumer has lost its right to read", "user", c.user, "consumer", s.tag, "queue", s.queue.Name, "err", why)
	// A link reports the error of a close, and would take a cancel for its queue's deletion. A client that has just
	// sent a token expects the close too, but that must not end its other consumers.
	expectsClose := c.isLink || (hasNewToken && c.consumers.countOn(ch) == 1)
	if expectsClose || !c.sharesChannels || !c.hearsCancels {
		ch.ReleaseAtClose()
		ch.Fail(why)
		return
	}
	done := ch.begin()
	go func() {
		defer done()
		ch.cancelRevoked(s, why)
	}()
}

// cancelRevoked cancels a consumer, and requeues its unacked messages. It closes the channel if the client doesn't
// read. REQUIRES: the caller owns the channel.
func (ch *Channel) cancelRevoked(s *consumer, why *amqp.Error) {
	c := ch.conn
	s.detach()
	c.consumers.sendParked(s)
	if !c.outbox.AwaitDrained() {
		ch.ReleaseAtClose()
		ch.Fail(why)
		return
	}
	if s.stream == nil { // A stream keeps its messages anyway.
		ch.takeBack(s.channelQueue.subscription, queue.Released)
	}
	c.consumers.endDetached(s, why, false)
}
