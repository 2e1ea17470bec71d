package messaging

import (
	"cmp"
	"context"
	"math"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file has the questions that a protocol may ask a Connection about its vhost and its user's rights.

// HasQueue reports whether the connection's vhost has a queue, as far as this broker knows. It checks no permission.
func (c *Connection) HasQueue(name string) (has bool) {
	c.service.metadata.View(func(s *topology.State) { has = s.Queue(c.vhost, name) != nil })
	return has
}

// HasExchange is like HasQueue, for an exchange.
func (c *Connection) HasExchange(name string) (has bool) {
	c.service.metadata.View(func(s *topology.State) { has = s.Exchange(c.vhost, name) != nil })
	return has
}

// Queue returns the queue or stream with the given name, or nil. No permission is needed.
func (c *Connection) Queue(name string) (q *topology.Queue) {
	c.service.metadata.View(func(s *topology.State) { q = s.Queue(c.vhost, name) })
	return q
}

// BindingsLike returns the bindings that differ from b at most in their arguments. No permission is needed.
func (c *Connection) BindingsLike(b topology.Binding) (found []topology.Binding) {
	c.service.metadata.View(func(s *topology.State) {
		for other := range s.UnsortedBindingsTo(c.vhost, b.Destination, b.ToExchange) {
			if other.Source == b.Source && other.RoutingKey == b.RoutingKey {
				found = append(found, other)
			}
		}
	})
	return found
}

// SuperStream is the argument that marks the exchange of a super stream.
const SuperStream = "x-super-stream"

// IsUnfinished reports whether an exchange is marked as a super stream, but has no partitions.
func (c *Connection) IsUnfinished(exchange string) (unfinished bool) {
	c.service.metadata.View(func(s *topology.State) { unfinished = isUnfinished(s, c.vhost, exchange) })
	return unfinished
}

// AwaitFinished waits until IsUnfinished is false. Only the connection's reader may call it.
func (c *Connection) AwaitFinished(ctx context.Context, exchange string) (err error) {
	isFinished := func(s *topology.State) bool { return !isUnfinished(s, c.vhost, exchange) }
	c.WaitFor(func() { err = c.service.metadata.Await(ctx, isFinished) })
	return err
}

func isUnfinished(s *topology.State, vhost, exchange string) bool {
	x := s.Exchange(vhost, exchange)
	return x != nil && x.Arguments[SuperStream] == true && len(s.BindingsFrom(vhost, exchange)) == 0
}

// PartitionOrder is the argument of a binding that gives a stream its place in a super stream.
const PartitionOrder = "x-stream-partition-order"

// Partitions returns an exchange's bindings to streams, by PartitionOrder. No permission is needed.
func (c *Connection) Partitions(exchange string) (all []topology.Binding, exists bool) {
	c.service.metadata.View(func(s *topology.State) {
		if exists = exchange != "" && s.Exchange(c.vhost, exchange) != nil; exists {
			all = slices.DeleteFunc(s.BindingsFrom(c.vhost, exchange), func(b topology.Binding) bool {
				return b.ToExchange || !s.Queue(c.vhost, b.Destination).IsStream()
			})
		}
	})
	place := func(b topology.Binding) int64 {
		if n, is := amqp.Integer(b.Arguments[PartitionOrder]); is {
			return n
		}
		return math.MaxInt64
	}
	base.SortStable(all, func(a, b topology.Binding) int { return cmp.Compare(place(a), place(b)) })
	return all, exists
}

// StreamsFor returns the streams to which an exchange routes a key, oldest first. No permission is needed.
func (c *Connection) StreamsFor(exchange, key string) (streams []string, exists bool) {
	c.service.metadata.View(func(s *topology.State) {
		queues, err := s.Route(c.vhost, []byte(exchange), []byte(key), nil, nil)
		exists = err == nil
		for _, q := range queues {
			if q.IsStream() {
				streams = append(streams, q.Name)
			}
		}
	})
	return streams, exists
}

// AfterDeletion calls f, at least once, when q has left the topology. f must neither block nor call this
// package.
func (c *Connection) AfterDeletion(q *topology.Queue, f func()) (stop func()) {
	stop = c.service.deletions.add(q.ID, f)
	if now := c.Queue(q.Name); now == nil || now.ID != q.ID {
		f()
	}
	return stop
}

// LacksMajority reports whether this broker can't reach a majority of a group's voters.
func (c *Connection) LacksMajority(g entry.GroupID) bool {
	return c.service.config.Cluster.LacksMajority(g)
}

// May returns nil if the user has the given rights on a queue, which need not exist.
func (c *Connection) May(queue string, actions ...topology.Action) error {
	for _, action := range actions {
		if err := c.access.firstRefusal(c.access.may(action, topology.QueueKind, queue)); err != nil {
			return err
		}
	}
	return nil
}

// MayBind returns nil if the exchange exists, and the user may bind from it with the given key.
func (c *Connection) MayBind(exchange, key string) error {
	return c.access.firstRefusal(c.access.may(topology.Read, topology.ExchangeKind, exchange), func(s *topology.State) *amqp.Error {
		x := s.Exchange(c.vhost, exchange)
		if x == nil {
			return topology.NoSuchExchange(c.vhost, exchange)
		}
		return c.access.checkTopics(s, topology.Read, x, key)
	})
}

// MayConfigureExchange returns nil if the user may declare and delete an exchange.
func (c *Connection) MayConfigureExchange(name string) error {
	return c.access.firstRefusal(c.access.may(topology.Configure, topology.ExchangeKind, name))
}
