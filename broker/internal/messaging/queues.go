package messaging

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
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

// QueueSpec describes a queue.
type QueueSpec struct {
	Name                           string // "" for a generated name
	Durable, Exclusive, AutoDelete bool
	Arguments                      amqp.Table
	// Passive only finds an existing queue. The properties are not compared, and no permission is needed.
	Passive bool
	// SkipCounts says that the client needs no counts, which cost a request to the queue's leader.
	SkipCounts bool
	// ForSubscriber says that the protocol makes the queue for a subscription. No policy mirrors it.
	// If it is exclusive, it gets a bound.
	ForSubscriber bool
	// OtherPrefix begins a generated name in place of "amq.gen-", if the user's rights allow only that.
	OtherPrefix string
}

// QueueInfo is the answer to DeclareQueue.
type QueueInfo struct {
	Name                string
	Messages, Consumers uint32 // the ready messages, and the consumers on all brokers
	Created             bool
	Queue               *topology.Queue // nil for the queue of direct replies
}

// DeclareQueue creates a queue, or checks that the existing one is equivalent.
func (ch *Channel) DeclareQueue(ctx context.Context, m QueueSpec, answer func(QueueInfo)) error {
	m.Name = topology.StripName(m.Name)
	switch {
	case m.Name == replyTo || isReplyQueue(m.Name):
		return ch.declareReplyTo(m.Name, answer)
	case m.Passive:
		return ch.findQueue(ctx, m, answer)
	}
	c := ch.conn
	reserved := topology.CheckNewQueueName(m.Name)
	if m.Name == "" {
		m.Name = c.generateQueueName(&m)
	}
	wanted := ch.wantedQueue(&m)
	// A conflicting queue may belong to a broker or a connection that is gone.
	var remote, orphan *topology.Queue
	err := c.access.firstRefusal(always(reserved), c.access.may(topology.Configure, topology.QueueKind, m.Name),
		func(s *topology.State) *amqp.Error {
			existing := s.Queue(c.vhost, m.Name)
			vhost, _ := s.Vhost(c.vhost)
			wanted.TakeDefaultType(vhost.QueueType(c.service.config.DefaultQueueType), existing)
			if existing == nil {
				return ch.checkNewQueue(s, &wanted)
			}
			refusal := topology.CheckQueueEquivalent(existing, &wanted)
			switch {
			case refusal == nil || ch.checkNewQueue(s, &wanted) != nil:
				return refusal
			case c.service.isElsewhere(existing):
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
	if orphan != nil && c.service.connections.owner(orphan.Owner) != nil {
		return topology.CheckQueueEquivalent(orphan, &wanted)
	}
	if m.Exclusive {
		c.exclusive.willDeclare()
	}
	ch.run(ctx, func(ctx context.Context) error {
		if orphan != nil { // That queue's deletion has begun, but may still be waiting for a majority.
			ops := topology.AppendDeleteQueue(raftgroup.TakeOps(), orphan.Vhost, orphan.Name, orphan.ID)
			if _, err := c.service.metadata.Change(ctx, ops); err != nil {
				return err
			}
		}
		if remote != nil {
			if err := c.service.metadata.UnregisterMissing(ctx, remote); err != nil {
				return err
			}
		}
		c.service.counts.queuesDeclared.Add(1)
		return ch.declareOrFind(ctx, wanted, m, answer)
	})
	return nil
}

func (c *Connection) generateQueueName(m *QueueSpec) string {
	name := generatedName("amq.gen-")
	needs := []topology.Action{topology.Configure}
	if m.ForSubscriber {
		needs = append(needs, topology.Read)
	}
	if m.OtherPrefix != "" && c.May(name, needs...) != nil {
		return generatedName(topology.StripName(m.OtherPrefix))
	}
	return name
}

// wantedQueue returns the record that a declare asks for.
func (ch *Channel) wantedQueue(m *QueueSpec) topology.Queue {
	c := ch.conn
	wanted := topology.Queue{
		Vhost: c.vhost, Name: m.Name, Durable: m.Durable && !m.Exclusive, Exclusive: m.Exclusive,
		AutoDelete: m.AutoDelete, Arguments: m.Arguments, Type: topology.QueueType(m.Arguments),
	}
	if m.Exclusive {
		wanted.Owner = c.id
	}
	if m.ForSubscriber {
		wanted.Mirroring = topology.Unmirrored
	}
	if quorum, given := m.Arguments[queueargs.AckQuorumKey]; given {
		wanted.AckQuorum, _ = topology.AckQuorum(quorum) // checkNewQueue refuses an invalid quorum.
	}
	return wanted
}

// isElsewhere reports whether a queue is in another broker's memory.
func (s *Service) isElsewhere(q *topology.Queue) bool {
	return q.Group >= entry.Volatile && q.Group != s.metadata.MemoryGroup()
}

// declareOrFind declares a queue that may already exist. Before the client is answered, the existing
// queue may be deleted because it is unused. In that case, declareOrFind retries.
func (ch *Channel) declareOrFind(ctx context.Context, wanted topology.Queue, m QueueSpec, answer func(QueueInfo)) error {
	metadata := ch.conn.service.metadata
	for {
		q, created, err := metadata.DeclareQueue(ctx, wanted)
		if err != nil {
			return err
		}
		ch.warnOfTextTimeout(q.Name, q.Arguments)
		if created && m.ForSubscriber && q.Exclusive {
			ch.conn.boundSubscription(q)
		}
		if !created {
			if refusal := topology.CheckQueueEquivalent(q, &wanted); refusal != nil {
				return refusal
			}
			if refusal := ch.checkIgnored("queue", q.Name, q.Arguments, wanted.Arguments); refusal != nil {
				return refusal
			}
		}
		if err := ch.queueDeclared(ctx, q, created, m, answer); !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		if err := metadata.UnregisterMissing(ctx, q); err != nil {
			return err
		}
	}
}

// checkNewQueue makes the checks that apply only if the queue doesn't exist yet.
func (ch *Channel) checkNewQueue(s *topology.State, wanted *topology.Queue) *amqp.Error {
	c := ch.conn
	if refusal := topology.CheckNewQueue(wanted); refusal != nil {
		return refusal
	}
	s.WithPolicies(wanted)
	if wanted.WantsStorage() {
		if refusal := topology.CheckAckQuorum(wanted, c.service.quorums.Load().Replicas()); refusal != nil {
			return refusal
		}
	}
	return c.access.mayDeadLetter(wanted)(s)
}

// findQueue answers a passive declaration.
func (ch *Channel) findQueue(ctx context.Context, m QueueSpec, answer func(QueueInfo)) error {
	c := ch.conn
	var q *topology.Queue
	err := c.access.firstRefusal(func(s *topology.State) *amqp.Error {
		if q = s.Queue(c.vhost, m.Name); q == nil {
			return topology.NoSuchQueue(c.vhost, m.Name)
		}
		return topology.CheckQueueOwner(q, c.id)
	})
	if err != nil {
		return err
	}
	ch.run(ctx, func(ctx context.Context) error {
		for q != nil {
			if err := ch.queueDeclared(ctx, q, false, m, answer); !errors.Is(err, queue.ErrNoQueue) {
				return err
			}
			if err := c.service.metadata.UnregisterMissing(ctx, q); err != nil {
				return err
			}
			c.service.metadata.View(func(s *topology.State) { q = s.Queue(c.vhost, m.Name) })
		}
		return topology.NoSuchQueue(c.vhost, m.Name)
	})
	return nil
}

// queueDeclared answers a declaration. For an existing queue with x-expires it requests the queue's
// counts even if the client needs none, because that request restarts the expiry timer. It does the same
// for a queue in another broker's memory, because only that request shows that the queue is lost.
func (ch *Channel) queueDeclared(ctx context.Context, q *topology.Queue, created bool, m QueueSpec, answer func(QueueInfo)) error {
	ch.lastQueue = q.Name
	info := QueueInfo{Name: q.Name, Created: created, Queue: q}
	if !created && (!m.SkipCounts || q.Argument("x-expires") != nil || (!m.Passive && ch.conn.service.isElsewhere(q))) {
		reading := ch.readingFor(q, m)
		if reading == gateway.Forecast {
			ch.conn.submitter.noteRedeclaration(q.Group)
		}
		ready, consumers, err := ch.conn.service.metadata.QueueCounts(ctx, q, reading)
		if err != nil {
			return err
		}
		info.Messages, info.Consumers = count32(ready), count32(uint64(consumers))
	}
	answer(info)
	return nil
}

// readingFor returns how the counts for a declaration are read. Links and migrations delete queues that
// they find empty, so they get the strict reading. Many programs redeclare a queue before each publish,
// and each of them would otherwise wait for the commit of its previous publish. A channel that consumes from
// the queue still waits, so that its own messages reach it before the answer.
func (ch *Channel) readingFor(q *topology.Queue, m QueueSpec) gateway.Reading {
	switch {
	case ch.conn.isLink:
		return gateway.Strict
	case m.Passive || ch.conn.outbox.mayConsumeFrom(ch, q.ID):
		return gateway.Leased
	}
	return gateway.Forecast
}

// count32 clamps n to the range of AMQP's counts.
func count32(n uint64) uint32 { return uint32(min(n, 1<<32-1)) }

// DeleteQueue deletes a queue, if it exists, and answers with the number of its messages.
func (ch *Channel) DeleteQueue(ctx context.Context, name string, ifUnused, ifEmpty bool, answer func(messages uint32)) error {
	name, err := ch.queueNamed(name)
	if err != nil {
		return err
	}
	c := ch.conn
	var q *topology.Queue
	err = c.access.firstRefusal(c.access.may(topology.Configure, topology.QueueKind, name), func(s *topology.State) *amqp.Error {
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
		answer(0)
		return nil
	}
	ch.run(ctx, func(ctx context.Context) error {
		c.outbox.holdCancels(ch, q.ID)
		defer c.outbox.releaseCancels(ch)
		n, err := c.service.metadata.DeleteQueue(ctx, q, ifUnused, ifEmpty)
		if err == nil {
			answer(count32(n))
		}
		return err
	})
	return nil
}

// PurgeQueue deletes a queue's ready messages, and answers with their number.
func (ch *Channel) PurgeQueue(ctx context.Context, name string, answer func(messages uint32)) error {
	q, err := ch.queueFor(name, topology.Read)
	if err != nil {
		return err
	}
	if q.IsStream() {
		return notForStreams("queue.purge", q)
	}
	ch.run(ctx, func(ctx context.Context) error {
		n, err := ch.conn.service.metadata.PurgeQueue(ctx, q)
		if err == nil {
			answer(count32(n))
		}
		return orNoSuchQueue(err, q)
	})
	return nil
}

// queueNamed resolves a request's queue name. An empty name stands for the channel's last declared
// queue.
func (ch *Channel) queueNamed(name string) (string, error) {
	if name = topology.StripName(name); name != "" {
		return name, nil
	}
	if ch.lastQueue == "" {
		return "", topology.NoPreviousQueue()
	}
	return ch.lastQueue, nil
}

// queueFor finds the queue that is named in a request. The queue must exist and must not be
// exclusive to another connection. The user must have the given permission.
func (ch *Channel) queueFor(name string, action topology.Action) (*topology.Queue, error) {
	name, err := ch.queueNamed(name)
	if err != nil {
		return nil, err
	}
	c := ch.conn
	var q *topology.Queue
	err = c.access.firstRefusal(c.access.may(action, topology.QueueKind, name), func(s *topology.State) *amqp.Error {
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
