package amqp091

import (
	"context"
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// These constants bound how many deliveries per consumer may wait for the socket. The connection's
// consumers share unwrittenBudget, and each gets between minUnwritten and maxUnwritten.
const (
	maxUnwritten    = 512
	minUnwritten    = 16
	unwrittenBudget = 1 << 16
)

const (
	// maxConsumers bounds the consumers of one connection. Each consumer costs a few KiB on this
	// broker and at its queue's leader.
	maxConsumers = 1 << 16
	// maxShownArguments is the largest encoded size at which all arguments of basic.consume are kept.
	// They are kept for display: the broker itself needs only x-priority and x-consumer-timeout later.
	maxShownArguments = 1 << 10
)

// consumer is a client's consumer. A basic.get also has a consumer, until its answer is written.
type consumer struct {
	id           queue.ConsumerID
	tag          string
	channel      *channel
	queue        *topology.Queue
	channelQueue *channelQueue
	noAck        bool
	exclusive    bool
	prefetch     uint32
	arguments    amqp.Table
	identities   *identities // nil unless the client asked for them

	// The field "get" is true for a basic.get. The field "written" is an optional callback that runs
	// after get-ok is written to the socket.
	get     bool
	written func()

	maxUnwritten int // limit on deliveries that wait for the socket; set by consumer.attach

	// Owned by the connection's writer goroutine.
	uncredited int           // deliveries written since the writer last gave credit to the group
	unsettled  []entry.Range // the same deliveries, for a no-ack consumer
	stale      int           // deliveries that the writer holds back (see stale.go)
	listed     bool          // whether this consumer is in writer.credited
}

func (ch *channel) basicConsume(ctx context.Context, m *amqp.BasicConsume) error {
	if m.Queue == replyTo {
		return ch.consumeReplyTo(ctx, m)
	}
	q, err := ch.queueFor(m.Queue, topology.Read)
	if err != nil {
		return err
	}
	if refusal := topology.CheckConsumeArguments(q, m.Arguments); refusal != nil {
		return refusal
	}
	if err := ch.nameConsumer(m); err != nil {
		return err
	}
	c := ch.conn
	b := c.groupBuffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	ch.withoutAcks = ch.withoutAcks || m.NoAck
	id := c.server.newConsumerID()
	s := &consumer{
		id: id, tag: m.ConsumerTag, channel: ch, queue: q, channelQueue: ch.newChannelQueue(q, b, id, m.Arguments),
		noAck: m.NoAck, exclusive: m.Exclusive, prefetch: ch.prefetch.Load(), arguments: keptArguments(m.Arguments),
		identities: identitiesFor(m.Arguments),
	}
	ch.run(ctx, m.ID(), func(ctx context.Context) error { return s.attach(ctx, m.NoWait) })
	return nil
}

// nameConsumer generates a tag if the client sent none. It fails if the client's tag is in use on
// the channel, or if the connection may have no more consumers.
func (ch *channel) nameConsumer(m *amqp.BasicConsume) error {
	if refusal := ch.conn.checkCrowded(); refusal != nil {
		return refusal
	}
	o := &ch.conn.outbox
	o.mu.Lock()
	_, used := ch.tags[m.ConsumerTag]
	count := len(ch.conn.consumers)
	o.mu.Unlock()
	switch {
	case count >= maxConsumers:
		return amqp.NotAllowed("reached maximum (%d) of consumers per connection", maxConsumers)
	case m.ConsumerTag == "":
		m.ConsumerTag = generatedName("amq.ctag-")
	case used:
		return amqp.NotAllowed("attempt to reuse consumer tag '%s'", m.ConsumerTag)
	}
	return nil
}

// attach attaches the consumer to its queue's group and waits for the result. The group's
// goroutine puts consume-ok into the outbox, so that consume-ok precedes the first delivery.
func (s *consumer) attach(ctx context.Context, noWait bool) error {
	ch, c := s.channel, s.channel.conn
	c.outbox.mu.Lock()
	if c.consumers == nil {
		c.consumers = make(map[queue.ConsumerID]*consumer)
	}
	if ch.tags == nil {
		ch.tags = make(map[string]*consumer)
	}
	c.consumers[s.id], ch.tags[s.tag] = s, s
	s.maxUnwritten = min(max(unwrittenBudget/len(c.consumers), minUnwritten), maxUnwritten)
	c.outbox.mu.Unlock()
	c.timeouts.Watch(s.timeout())
	var err error
	for again := true; again; again = s.retarget(err) {
		result := make(chan error, 1)
		s.channelQueue.buffer.group.Attach(s.spec(), &s.channelQueue.buffer.receiver, func(err error) {
			if err == nil && !noWait {
				ch.reply(&amqp.BasicConsumeOk{ConsumerTag: s.tag})
			}
			result <- err
		})
		select {
		case err = <-result:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err == nil {
		return nil
	}
	c.outbox.mu.Lock()
	delete(c.consumers, s.id)
	delete(ch.tags, s.tag)
	c.outbox.mu.Unlock()
	if errors.Is(err, queue.ErrExclusiveUse) {
		return topology.QueueInExclusiveUse(s.queue.Vhost, s.queue.Name)
	}
	return orNoSuchQueue(err, s.queue)
}

// keptArguments returns the arguments of basic.consume that stay in memory with the consumer.
func keptArguments(arguments amqp.Table) amqp.Table {
	if encoded, err := amqp.AppendTable(nil, arguments); err == nil && len(encoded) <= maxShownArguments {
		return arguments
	}
	var kept amqp.Table
	for _, name := range [...]string{"x-priority", "x-consumer-timeout"} {
		if n, ok := amqp.Integer(arguments[name]); ok {
			if kept == nil {
				kept = amqp.Table{}
			}
			kept[name] = n
		}
	}
	return kept
}

// consumerPriority returns the argument x-priority, or 0 if it is absent.
func consumerPriority(arguments amqp.Table) int32 {
	n, _ := amqp.Integer(arguments["x-priority"])
	return int32(min(max(n, queue.BridgePriority+1), 1<<31-1))
}

// basicCancel detaches a consumer. Cancel-ok follows the consumer's last delivery. Unacked
// deliveries stay with the channel.
func (ch *channel) basicCancel(m *amqp.BasicCancel) error {
	c := ch.conn
	c.flush()
	c.outbox.mu.Lock()
	s := ch.tags[m.ConsumerTag]
	delete(ch.tags, m.ConsumerTag)
	c.outbox.mu.Unlock()
	if s == nil {
		ch.replyUnless(m.NoWait, &amqp.BasicCancelOk{ConsumerTag: m.ConsumerTag})
		return nil
	}
	done := ch.begin()
	s.channelQueue.buffer.group.Detach(s.id, func() {
		c.outbox.mu.Lock()
		delete(c.consumers, s.id)
		ch.sharedPrefetch.sendAllTo(s, &c.outbox)
		if !m.NoWait {
			c.outbox.putDelivery(delivery{to: s, cancelOk: true})
		}
		c.outbox.mu.Unlock()
		done()
	})
	return nil
}

// consumerCancelled tells the client that its consumer's queue was deleted. Called on
// the group's goroutine.
func (c *connection) consumerCancelled(id queue.ConsumerID) {
	c.outbox.mu.Lock()
	s := c.consumers[id]
	c.outbox.mu.Unlock()
	if s == nil {
		return
	}
	if c.hasToFollow(s) {
		c.followSoon() // The queue was not deleted: it was relocated.
		return
	}
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	delete(c.consumers, id)
	s.channel.sharedPrefetch.remove(s)
	if s.channel.tags[s.tag] != s {
		return // The client cancelled the consumer at the same time.
	}
	delete(s.channel.tags, s.tag)
	if s.channel.deleting == s.queue.ID {
		s.channel.cancelled = append(s.channel.cancelled, s.tag)
	} else {
		s.channel.tellCancelled(s.tag)
	}
}

// tellCancelled tells the client that a consumer was cancelled. REQUIRES: the outbox's mutex
// is held.
func (ch *channel) tellCancelled(tag string) {
	if ch.conn.session.can.cancelNotify && ch.isOpen() {
		ch.conn.outbox.putMethod(ch.number, &amqp.BasicCancel{ConsumerTag: tag, NoWait: true})
	}
}

// holdCancels delays basic.cancel for the channel's consumers of q, which is being deleted. The
// delay lasts until the returned function is called.
func (ch *channel) holdCancels(q entry.QueueID) (release func()) {
	o := &ch.conn.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	ch.deleting = q
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		for _, tag := range ch.cancelled {
			ch.tellCancelled(tag)
		}
		ch.deleting, ch.cancelled = 0, nil
	}
}
