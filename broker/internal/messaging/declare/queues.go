package declare

import (
	"cmp"
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/fieldvalue"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// QueueSpec describes a queue.
type QueueSpec struct {
	Name                           string // "" for a generated name
	Durable, Exclusive, AutoDelete bool
	Arguments                      amqp.Table
	// Passive only finds an existing queue. The properties are not compared, and no permission is needed.
	Passive bool
	// SkipCounts says that the client needs no counts, which cost a request to the queue's leader.
	SkipCounts bool
	// ForSubscriber says that the protocol makes the queue for a subscription. No policy can make it a replicated
	// queue. If it is exclusive, its size is limited, and a subscriber that exceeds the limit is disconnected.
	ForSubscriber bool
	// OtherPrefix begins a generated name in place of "amq.gen-", if the user lacks the rights for a name with
	// "amq.gen-".
	OtherPrefix string
}

// QueueInfo is the answer to DeclareQueue.
type QueueInfo struct {
	Name                string
	Messages, Consumers uint32 // the ready messages, and the consumers on all brokers
	Created             bool
	Queue               *topology.Queue // nil for the queue of direct replies, and for a delay queue
}

// DeclareQueue creates a queue, or checks that the existing one is equivalent. It first checks the request against the
// local topology. The steps that must wait then run on their own goroutine (Channel.Run), and end with declareOrFind.
func (d *Declarer) DeclareQueue(ctx context.Context, m QueueSpec, answer func(QueueInfo)) error {
	m.Name = topology.StripName(m.Name)
	switch {
	case m.Name == ReplyTo || IsReplyQueue(m.Name):
		return d.declareReplyTo(m.Name, answer)
	case m.Passive && d.Client.delayQueueNamed(m.Name) != nil:
		return d.countHeld(ctx, m.Name, answer)
	case m.Passive:
		return d.findQueue(ctx, m, answer)
	}
	c := d.Client
	reserved := topology.CheckNewQueueName(m.Name) // Check this first: a generated name may have a reserved prefix.
	if m.Name == "" {
		m.Name, reserved = c.generateQueueName(&m)
	}
	wanted := d.wantedQueue(&m)
	var existing *topology.Queue
	var inTheWay conflict
	checkName := func(s *topology.State) (refusal *amqp.Error) {
		existing = s.Queue(c.Vhost, wanted.Name)
		inTheWay, refusal = d.checkDeclaration(s, existing, &wanted)
		return refusal
	}
	mayConfigure := c.Access.Needs(users.Configure, topology.QueueKind, m.Name)
	if err := c.Access.FirstRefusal(access.Always(reserved), mayConfigure, checkName); err != nil {
		return err
	}
	if q := inTheWay.exclusive; q != nil && c.Broker.IsConnected(q.Owner) { // The owner has not left.
		return topology.CheckQueueEquivalent(q, &wanted)
	}
	if m.Exclusive {
		d.Channel.WillDeclareExclusive()
	}
	isEquivalent := existing != nil && inTheWay == conflict{}
	if isEquivalent && d.checkIgnored("queue", existing.Name, existing.Arguments, wanted.Arguments) == nil {
		d.redeclare(ctx, existing, &wanted, m, answer)
		return nil
	}
	d.Channel.Run(ctx, func(ctx context.Context) error {
		if err := inTheWay.remove(ctx, c.Broker.Metadata); err != nil {
			return err
		}
		c.Broker.QueuesDeclared.Add(1)
		return d.declareOrFind(ctx, wanted, m, answer)
	})
	return nil
}

// redeclare answers the declaration of a queue that exists as it is wanted.
func (d *Declarer) redeclare(ctx context.Context, q, wanted *topology.Queue, m QueueSpec, answer func(QueueInfo)) {
	broker := d.Client.Broker
	broker.QueuesDeclared.Add(1)
	counts := d.askAtOnce(q, m)
	d.Channel.Run(ctx, func(ctx context.Context) error {
		if err := d.queueDeclared(ctx, q, false, counts, answer); !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		if err := broker.Metadata.UnregisterMissing(ctx, q); err != nil {
			return err
		}
		return d.declareOrFind(ctx, *wanted, m, answer)
	})
}

// conflict holds a queue that has the wanted name, but other properties. That is normally an error. But the queue must
// not block the declaration if it belongs to a broker or a connection that is gone. At most one field is set.
type conflict struct {
	remote    *topology.Queue // is in another broker's memory, and gives way if its group has lost it
	exclusive *topology.Queue // is at this broker, and gives way if its owner has left
}

// checkDeclaration gives the wanted queue its default type, and checks it against the topology. It returns a conflict
// in place of a refusal if the existing queue may give way.
func (d *Declarer) checkDeclaration(s *topology.State, existing, wanted *topology.Queue) (conflict, *amqp.Error) {
	c := d.Client
	vhost, _ := s.Vhost(c.Vhost)
	wanted.TakeDefaultType(vhost.QueueType(c.Broker.DefaultQueueType), existing)
	if existing == nil {
		return conflict{}, d.checkNewQueue(s, wanted)
	}
	refusal := topology.CheckQueueEquivalent(existing, wanted)
	switch {
	case refusal == nil:
		return conflict{}, nil
	case d.checkNewQueue(s, wanted) != nil: // The wanted queue couldn't be created anyway.
		return conflict{}, refusal
	case c.Broker.IsElsewhere(existing):
		return conflict{remote: existing}, nil
	case existing.Exclusive:
		return conflict{exclusive: existing}, nil
	}
	return conflict{}, refusal
}

// remove removes the conflicting queue, if it gives way. If it remains, declareOrFind refuses the declaration.
// REQUIRES: the owner of c.exclusive has left.
func (c conflict) remove(ctx context.Context, metadata Metadata) error {
	switch {
	case c.exclusive != nil:
		// The queue's deletion has begun, but may still be waiting for a majority. Delete it here too, so that the name
		// is free before the declaration.
		q := c.exclusive
		_, err := metadata.Change(ctx, topology.AppendDeleteQueue(raftgroup.TakeOps(), q.Vhost, q.Name, q.ID))
		return err
	case c.remote != nil:
		return metadata.UnregisterMissing(ctx, c.remote)
	}
	return nil
}

// generateQueueName returns a name for a queue that the client has not named: see QueueSpec.OtherPrefix. As in
// RabbitMQ 4.4, the argument x-name-prefix takes the place of "amq.gen".
func (c *Client) generateQueueName(m *QueueSpec) (string, *amqp.Error) {
	const maxPrefix = 64
	prefix, _ := m.Arguments["x-name-prefix"].(string)
	if len(prefix) > maxPrefix {
		return "", amqp.PreconditionFailed("x-name-prefix has %d bytes, but may have at most %d", len(prefix), maxPrefix)
	}
	if prefix != "" && prefix != "amq.gen" {
		name := GeneratedName(topology.StripName(prefix) + "-")
		return name, topology.CheckNewQueueName(name)
	}
	name := GeneratedName("amq.gen-")
	needs := []users.Action{users.Configure}
	if m.ForSubscriber {
		needs = append(needs, users.Read)
	}
	if m.OtherPrefix != "" && c.Access.May(name, needs...) != nil {
		return GeneratedName(topology.StripName(m.OtherPrefix)), nil
	}
	return name, nil
}

// wantedQueue returns the record that a declaration asks for.
func (d *Declarer) wantedQueue(m *QueueSpec) topology.Queue {
	c := d.Client
	wanted := topology.Queue{
		Vhost: c.Vhost, Name: m.Name, Durable: m.Durable && !m.Exclusive, Exclusive: m.Exclusive,
		AutoDelete: m.AutoDelete, Arguments: m.Arguments, Type: topology.QueueType(m.Arguments),
	}
	if m.Exclusive {
		wanted.Owner = c.ID
	}
	if m.ForSubscriber {
		wanted.Mirroring = topology.Unmirrored
	}
	if quorum, given := m.Arguments[queueargs.AckQuorumKey]; given {
		wanted.AckQuorum, _ = fieldvalue.AckQuorum(quorum) // checkNewQueue refuses an invalid quorum.
	}
	return wanted
}

// declareOrFind declares a queue that may already exist. If it does, declareOrFind compares it with the wanted queue
// once more, because another client may have declared it since DeclareQueue looked.
//
// A queue exists in two places: the topology has its record, and its group has its messages. A deletion, for example
// of an unused queue, reaches the group first. So the request for the counts may fail with ErrNoQueue although the
// record exists. declareOrFind then removes the record, and declares the queue anew.
func (d *Declarer) declareOrFind(ctx context.Context, wanted topology.Queue, m QueueSpec, answer func(QueueInfo)) error {
	metadata := d.Client.Broker.Metadata
	for {
		q, created, err := metadata.DeclareQueue(ctx, wanted)
		if err != nil {
			return err
		}
		if created && m.ForSubscriber && q.Exclusive {
			d.Channel.BoundSubscription(q)
		}
		var counts AwaitCounts
		if !created {
			if refusal := topology.CheckQueueEquivalent(q, &wanted); refusal != nil {
				return refusal
			}
			if refusal := d.checkIgnored("queue", q.Name, q.Arguments, wanted.Arguments); refusal != nil {
				return refusal
			}
			counts = d.askCounts(q, m)
		}
		if err := d.queueDeclared(ctx, q, created, counts, answer); !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		if err := metadata.UnregisterMissing(ctx, q); err != nil {
			return err
		}
	}
}

// checkNewQueue makes the checks that apply only if the queue doesn't exist yet.
func (d *Declarer) checkNewQueue(s *topology.State, wanted *topology.Queue) *amqp.Error {
	c := d.Client
	if refusal := cmp.Or(topology.CheckNewQueue(wanted), topology.CheckQueueLevel(wanted, s.FormatLevel())); refusal != nil {
		return refusal
	}
	s.WithPolicies(wanted) // A policy may decide whether the queue is stored on disk.
	if wanted.WantsStorage() {
		if refusal := topology.CheckAckQuorum(wanted, c.Broker.Quorums.Load().Highest()); refusal != nil {
			return refusal
		}
	}
	return c.Access.NeedsForDeadLetters(wanted)(s)
}

// findQueue answers a passive declaration.
func (d *Declarer) findQueue(ctx context.Context, m QueueSpec, answer func(QueueInfo)) error {
	c := d.Client
	var q *topology.Queue
	err := c.Access.FirstRefusal(func(s *topology.State) *amqp.Error {
		if q = s.Queue(c.Vhost, m.Name); q == nil {
			return topology.NoSuchQueue(c.Vhost, m.Name)
		}
		return topology.CheckQueueOwner(q, c.ID)
	})
	if err != nil {
		return err
	}
	counts := d.askAtOnce(q, m)
	d.Channel.Run(ctx, func(ctx context.Context) error {
		// If the queue's group no longer has it, remove its record, and try again with any new queue of that name.
		for {
			if err := d.queueDeclared(ctx, q, false, counts, answer); !errors.Is(err, queue.ErrNoQueue) {
				return err
			}
			if err := c.Broker.Metadata.UnregisterMissing(ctx, q); err != nil {
				return err
			}
			c.Broker.Metadata.View(func(s *topology.State) { q = s.Queue(c.Vhost, m.Name) })
			if q == nil {
				return topology.NoSuchQueue(c.Vhost, m.Name)
			}
			counts = d.askCounts(q, m)
		}
	})
	return nil
}

// mustCount reports whether the declaration of an existing queue must ask the queue's group for the counts. That
// request has two other effects, so it may be needed even if the client wants no counts.
func mustCount(c *Client, q *topology.Queue, m QueueSpec) bool {
	if !m.SkipCounts {
		return true
	}
	if q.Argument("x-expires") != nil { // The request restarts the expiry timer.
		return true
	}
	// Only the request shows whether a queue in another broker's memory is lost.
	return !m.Passive && c.Broker.IsElsewhere(q)
}

// askCounts asks an existing queue's group for the counts, or returns nil if a declaration needs none.
func (d *Declarer) askCounts(q *topology.Queue, m QueueSpec) AwaitCounts {
	if !mustCount(d.Client, q, m) {
		return nil
	}
	reading := d.readingFor(q, m)
	if reading == groupmsg.Forecast {
		d.Channel.NoteRedeclaration(q.Group)
	}
	return d.Client.Broker.Metadata.AskCounts(q, reading)
}

// askAtOnce is askCounts on the reader's goroutine, before Channel.Run. The question then needn't wait for a new
// goroutine, and can share a packet with the client's last publish.
func (d *Declarer) askAtOnce(q *topology.Queue, m QueueSpec) AwaitCounts {
	d.Channel.Flush()
	return d.askCounts(q, m)
}

// queueDeclared answers a declaration, after it has waited for the counts, which may be nil. If the queue's group lacks
// the queue, it returns queue.ErrNoQueue, and doesn't answer.
func (d *Declarer) queueDeclared(ctx context.Context, q *topology.Queue, created bool, counts AwaitCounts, answer func(QueueInfo)) error {
	d.lastQueue = q.Name
	info := QueueInfo{Name: q.Name, Created: created, Queue: q}
	if counts != nil {
		counted, err := counts(ctx)
		if err != nil {
			return err
		}
		info.Messages, info.Consumers = Count32(counted.Ready), Count32(uint64(counted.Consumers))
	}
	answer(info)
	return nil
}

// readingFor returns how exact the counts in the answer to a declaration must be:
//
//   - Links and migrations delete the queues that they find empty, so they get exact counts (Strict).
//   - A passive declaration waits for the commit of the client's earlier publishes (Leased). So does any declaration
//     on a channel that consumes from the queue: the messages that the channel has published must be delivered to
//     it before the answer.
//   - Other clients get a Forecast, which counts uncommitted publishes as ready. Many clients redeclare a queue
//     before each publish, and would otherwise wait for each commit.
func (d *Declarer) readingFor(q *topology.Queue, m QueueSpec) groupmsg.Reading {
	switch {
	case d.Client.IsLink:
		return groupmsg.Strict
	case m.Passive || d.Channel.MayConsumeFrom(q.ID):
		return groupmsg.Leased
	}
	return groupmsg.Forecast
}

// DeleteQueue deletes a queue, if it exists, and answers with the number of its messages.
func (d *Declarer) DeleteQueue(ctx context.Context, name string, ifUnused, ifEmpty bool, answer func(messages uint32)) error {
	q, err := d.QueueFor(name, users.Configure)
	if access.IsMissing(err) {
		answer(0)
		return nil
	}
	if err != nil {
		return err
	}
	if ifEmpty { // Until then, a no-ack message counts as unacked.
		d.Channel.AwaitWritten()
	}
	d.Channel.Run(ctx, func(ctx context.Context) error {
		d.Channel.HoldCancels(q.ID)
		defer d.Channel.ReleaseCancels()
		n, err := d.Client.Broker.Metadata.DeleteQueue(ctx, q, ifUnused, ifEmpty)
		if err == nil {
			answer(Count32(n))
		}
		return err
	})
	return nil
}

// PurgeQueue deletes a queue's ready messages, and answers with their number.
func (d *Declarer) PurgeQueue(ctx context.Context, name string, answer func(messages uint32)) error {
	q, err := d.QueueFor(name, users.Read)
	if err != nil {
		return err
	}
	if q.IsStream() {
		return NotForStreams("queue.purge", q)
	}
	d.Channel.Run(ctx, func(ctx context.Context) error {
		n, err := d.Client.Broker.Metadata.PurgeQueue(ctx, q)
		if err == nil {
			answer(Count32(n))
		}
		return OrNoSuchQueue(err, q)
	})
	return nil
}

// declareReplyTo handles a declaration, passive or not, of a name that direct reply-to uses: the pseudo-queue
// ReplyTo, or the hidden reply queue that receives one requester's answers. A responder uses such a declare to ask
// whether the requester still waits for its answer.
func (d *Declarer) declareReplyTo(name string, answer func(QueueInfo)) error {
	c := d.Client
	exists := func(s *topology.State) *amqp.Error {
		if s.Queue(c.Vhost, name) == nil {
			return topology.NoSuchQueue(c.Vhost, name)
		}
		return nil
	}
	if name != ReplyTo {
		if err := c.Access.FirstRefusal(exists); err != nil {
			return err
		}
	}
	d.lastQueue = name
	answer(QueueInfo{Name: name, Consumers: 1})
	return nil
}
