package amqp091

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/group/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// generatedName returns a unique name in RabbitMQ's form: the prefix and 22 characters.
func generatedName(prefix string) string {
	var id [16]byte
	_, _ = rand.Read(id[:]) // Never fails (crypto/rand since Go 1.24).
	return prefix + base64.RawURLEncoding.EncodeToString(id[:])
}

func (ch *channel) queueDeclare(ctx context.Context, m *amqp.QueueDeclare) error {
	m.Queue = topology.StripName(m.Queue)
	switch {
	case m.Queue == replyTo || isReplyQueue(m.Queue):
		return ch.declareReplyTo(m)
	case m.Passive:
		return ch.queueDeclarePassive(ctx, m)
	}
	c := ch.conn
	reserved := topology.CheckNewQueueName(m.Queue)
	if m.Queue == "" {
		m.Queue = generatedName("amq.gen-")
	}
	wanted := topology.Queue{
		Vhost: c.vhost, Name: m.Queue, Durable: m.Durable && !m.Exclusive, Exclusive: m.Exclusive,
		AutoDelete: m.AutoDelete, Arguments: m.Arguments, Type: topology.QueueType(m.Arguments),
	}
	if m.Exclusive {
		wanted.Owner = c.id
	}
	if quorum, given := m.Arguments[queueargs.AckQuorumKey]; given {
		wanted.AckQuorum, _ = topology.AckQuorum(quorum) // checkNewQueue refuses an invalid quorum.
	}
	// A conflicting queue may belong to a broker or a connection that is gone.
	var remote, orphan *topology.Queue
	err := c.firstRefusal(always(reserved), c.may(topology.Configure, topology.QueueKind, m.Queue),
		func(s *topology.State) *amqp.Error {
			existing := s.Queue(c.vhost, m.Queue)
			vhost, _ := s.Vhost(c.vhost)
			wanted.TakeDefaultType(vhost.QueueType(c.server.config.DefaultQueueType), existing)
			if existing == nil {
				return c.checkNewQueue(s, &wanted, m)
			}
			refusal := topology.CheckQueueEquivalent(existing, &wanted)
			switch {
			case refusal == nil || c.checkNewQueue(s, &wanted, m) != nil:
				return refusal
			case c.server.isElsewhere(existing):
				remote = existing
			case existing.Exclusive:
				orphan = existing
			default:
				return refusal
			}
			return nil
		})
	if err != nil {
		return err
	}
	if orphan != nil && c.server.connections.keeps(orphan.Owner) {
		return topology.CheckQueueEquivalent(orphan, &wanted)
	}
	c.exclusive = c.exclusive || m.Exclusive
	ch.run(ctx, m.ID(), func(ctx context.Context) error {
		if orphan != nil { // That queue's deletion has begun, but may still be waiting for a majority.
			ops := topology.AppendDeleteQueue(raftgroup.TakeOps(), orphan.Vhost, orphan.Name, orphan.ID)
			if _, err := c.server.metadata.Change(ctx, ops); err != nil {
				return err
			}
		}
		if remote != nil {
			if err := c.server.metadata.UnregisterMissing(ctx, remote); err != nil {
				return err
			}
		}
		c.server.counts.queuesDeclared.Add(1)
		return ch.declareOrFind(ctx, wanted, m.NoWait)
	})
	return nil
}

// isElsewhere reports whether a queue is in another broker's memory.
func (s *Server) isElsewhere(q *topology.Queue) bool {
	return q.Group >= entry.Volatile && q.Group != s.metadata.MemoryGroup()
}

// declareOrFind declares a queue that may already exist. Before the client is answered, the existing
// queue may be deleted because it is unused. In that case, declareOrFind retries.
func (ch *channel) declareOrFind(ctx context.Context, wanted topology.Queue, noWait bool) error {
	metadata := ch.conn.server.metadata
	for {
		q, created, err := metadata.DeclareQueue(ctx, wanted)
		if err != nil {
			return err
		}
		ch.conn.warnOfTextTimeout(q.Name, q.Arguments)
		if !created {
			if refusal := topology.CheckQueueEquivalent(q, &wanted); refusal != nil {
				return refusal
			}
			if refusal := ch.conn.checkIgnored("queue", q.Name, q.Arguments, wanted.Arguments); refusal != nil {
				return refusal
			}
		}
		if err := ch.queueDeclared(ctx, q, created, noWait); !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		if err := metadata.UnregisterMissing(ctx, q); err != nil {
			return err
		}
	}
}

// checkNewQueue makes the checks that apply only if the queue doesn't exist yet.
func (c *connection) checkNewQueue(s *topology.State, wanted *topology.Queue, m *amqp.QueueDeclare) *amqp.Error {
	if refusal := topology.CheckNewQueue(wanted); refusal != nil {
		return refusal
	}
	if !queueargs.InMemory(wanted) {
		if refusal := topology.CheckAckQuorum(wanted, c.server.quorums.Load().Copies()); refusal != nil {
			return refusal
		}
	}
	return c.mayDeadLetter(m)(s)
}

// queueDeclarePassive answers with the queue's counts. The properties are not compared, and
// no permission is needed.
func (ch *channel) queueDeclarePassive(ctx context.Context, m *amqp.QueueDeclare) error {
	c := ch.conn
	var q *topology.Queue
	err := c.firstRefusal(func(s *topology.State) *amqp.Error {
		if q = s.Queue(c.vhost, m.Queue); q == nil {
			return topology.NoSuchQueue(c.vhost, m.Queue)
		}
		return topology.CheckQueueOwner(q, c.id)
	})
	if err != nil {
		return err
	}
	ch.run(ctx, m.ID(), func(ctx context.Context) error {
		for q != nil {
			if err := ch.queueDeclared(ctx, q, false, m.NoWait); !errors.Is(err, queue.ErrNoQueue) {
				return err
			}
			if err := c.server.metadata.UnregisterMissing(ctx, q); err != nil {
				return err
			}
			c.server.metadata.View(func(s *topology.State) { q = s.Queue(c.vhost, m.Queue) })
		}
		return topology.NoSuchQueue(c.vhost, m.Queue)
	})
	return nil
}

// queueDeclared answers queue.declare. For an existing queue with x-expires it requests the queue's
// counts even if the client set no-wait, because that request restarts the expiry timer.
func (ch *channel) queueDeclared(ctx context.Context, q *topology.Queue, created, noWait bool) error {
	ch.lastQueue = q.Name
	if noWait && (created || q.Argument("x-expires") == nil) {
		return nil
	}
	ok := &amqp.QueueDeclareOk{Queue: q.Name}
	if !created {
		ready, consumers, err := ch.conn.server.metadata.QueueCounts(ctx, q)
		if err != nil {
			return err
		}
		ok.MessageCount, ok.ConsumerCount = count32(ready), count32(uint64(consumers))
	}
	ch.replyUnless(noWait, ok)
	return nil
}

// count32 clamps n to the range of AMQP's counts.
func count32(n uint64) uint32 { return uint32(min(n, 1<<32-1)) }

func (ch *channel) queueDelete(ctx context.Context, m *amqp.QueueDelete) error {
	name, err := ch.queueNamed(m.Queue)
	if err != nil {
		return err
	}
	c := ch.conn
	var q *topology.Queue
	err = c.firstRefusal(c.may(topology.Configure, topology.QueueKind, name), func(s *topology.State) *amqp.Error {
		if q = s.Queue(c.vhost, name); q == nil || isReplyQueue(name) {
			q = nil
			return nil
		}
		return topology.CheckQueueOwner(q, c.id)
	})
	if err != nil {
		return err
	}
	if q == nil {
		ch.replyUnless(m.NoWait, &amqp.QueueDeleteOk{})
		return nil
	}
	ch.run(ctx, m.ID(), func(ctx context.Context) error {
		defer ch.holdCancels(q.ID)()
		n, err := c.server.metadata.DeleteQueue(ctx, q, m.IfUnused, m.IfEmpty)
		if err == nil {
			ch.replyUnless(m.NoWait, &amqp.QueueDeleteOk{MessageCount: count32(n)})
		}
		return err
	})
	return nil
}

func (ch *channel) queuePurge(ctx context.Context, m *amqp.QueuePurge) error {
	q, err := ch.queueFor(m.Queue, topology.Read)
	if err != nil {
		return err
	}
	ch.run(ctx, m.ID(), func(ctx context.Context) error {
		n, err := ch.conn.server.metadata.PurgeQueue(ctx, q)
		if err == nil && !m.NoWait {
			ch.reply(&amqp.QueuePurgeOk{MessageCount: count32(n)})
		}
		return orNoSuchQueue(err, q)
	})
	return nil
}

func (ch *channel) queueBind(ctx context.Context, m *amqp.QueueBind) error {
	name, err := ch.queueNamed(m.Queue)
	if err != nil {
		return err
	}
	if m.Queue == "" && m.RoutingKey == "" {
		m.RoutingKey = name // If both are empty, the routing key is the queue's name, as in RabbitMQ.
	}
	return ch.bind(ctx, m.ID(), m.NoWait, &amqp.QueueBindOk{}, topology.Binding{
		Vhost: ch.conn.vhost, Source: topology.StripName(m.Exchange), Destination: name,
		RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	})
}

func (ch *channel) queueUnbind(ctx context.Context, m *amqp.QueueUnbind) error {
	name, err := ch.queueNamed(m.Queue)
	if err != nil {
		return err
	}
	if m.Queue == "" && m.RoutingKey == "" {
		m.RoutingKey = name
	}
	return ch.bind(ctx, m.ID(), false, &amqp.QueueUnbindOk{}, topology.Binding{
		Vhost: ch.conn.vhost, Source: topology.StripName(m.Exchange), Destination: name,
		RoutingKey: m.RoutingKey, Arguments: m.Arguments,
	})
}

// queueNamed resolves a method's queue name. An empty name stands for the channel's last declared
// queue.
func (ch *channel) queueNamed(name string) (string, error) {
	if name = topology.StripName(name); name != "" {
		return name, nil
	}
	if ch.lastQueue == "" {
		return "", topology.NoPreviousQueue()
	}
	return ch.lastQueue, nil
}

// queueFor finds the queue that is named in an AMQP method. The queue must exist and must not be
// exclusive to another connection. The user must have the given permission.
func (ch *channel) queueFor(name string, action topology.Action) (*topology.Queue, error) {
	name, err := ch.queueNamed(name)
	if err != nil {
		return nil, err
	}
	c := ch.conn
	var q *topology.Queue
	err = c.firstRefusal(c.may(action, topology.QueueKind, name), func(s *topology.State) *amqp.Error {
		if q = s.Queue(c.vhost, name); q == nil || isReplyQueue(name) {
			return topology.NoSuchQueue(c.vhost, name)
		}
		return topology.CheckQueueOwner(q, c.id)
	})
	return q, err
}

// orNoSuchQueue converts queue.ErrNoQueue to the AMQP error for a missing q.
func orNoSuchQueue(err error, q *topology.Queue) error {
	if errors.Is(err, queue.ErrNoQueue) {
		return topology.NoSuchQueue(q.Vhost, q.Name)
	}
	return err
}

// notHere returns the error for a queue whose group this broker can't reach.
func notHere(q *topology.Queue) error {
	return amqp.InternalError("queue '%s' in vhost '%s': its group is not on this broker", q.Name, q.Vhost)
}
