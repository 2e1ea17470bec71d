package messaging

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
	// maxShownArguments is the largest encoded size at which all arguments of a consumer are kept.
	// They are kept for display: the broker itself needs only x-priority and x-consumer-timeout later.
	maxShownArguments = 1 << 10
)

// consumer is a client's consumer. A Get also has a consumer, until its answer is written.
type consumer struct {
	id           queue.ConsumerID
	tag          string
	channel      *Channel
	queue        *topology.Queue
	channelQueue *channelQueue
	noAck        bool
	exclusive    bool
	prefetch     uint32
	arguments    amqp.Table
	identities   *identities     // nil unless the client asked for them
	stream       *streamConsumer // nil unless the queue is a stream

	// The field "get" is true for a Get. The field "written" is an optional callback that runs
	// after its message is written to the socket.
	get     bool
	written func()

	maxUnwritten int // limit on deliveries that wait for the socket; set by consumer.attach

	// Owned by the connection's writer goroutine.
	uncredited int           // deliveries written since the writer last gave credit to the group
	unsettled  []entry.Range // the same deliveries, for a no-ack consumer
	stale      int           // deliveries that the writer holds back (see stale.go)
	listed     bool          // whether this consumer is in writer.credited
	pulled
}

// ConsumerSpec describes a new consumer.
type ConsumerSpec struct {
	Queue     string // "" stands for the channel's last declared queue
	Tag       string // unique in the channel; "" for a generated tag
	NoAck     bool   // a message is settled as soon as it is written
	Exclusive bool
	Arguments amqp.Table
	Stream    *StreamSpec // if it is set, the queue must be a stream
	// Puller makes the consumer pull: see Channel.SetCredit. It must then be the channel's first and only one.
	Puller Puller
	// Selects is a further filter for a stream's messages, as they are stored. One goroutine at a time calls it.
	Selects func(stored []byte) bool
}

// Consume starts a consumer. Output that the callback sends precedes the first delivery.
func (ch *Channel) Consume(ctx context.Context, m ConsumerSpec, started func(tag string)) error {
	if m.Puller != nil {
		ch.link = &linkCredit{Puller: m.Puller}
	}
	if m.Queue == replyTo {
		return ch.consumeReplyTo(ctx, m, started)
	}
	q, err := ch.queueFor(m.Queue, topology.Read)
	if err != nil {
		return err
	}
	if refusal := topology.CheckConsumeArguments(q, m.Arguments); refusal != nil {
		return refusal
	}
	if err := ch.nameConsumer(&m); err != nil {
		return err
	}
	c := ch.conn
	b := c.groupBuffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	var stream *streamConsumer
	if q.IsStream() {
		if stream, err = ch.newStreamConsumer(ctx, q, &m); err != nil {
			return err
		}
	} else if m.Stream != nil {
		return topology.NoSuchQueue(q.Vhost, q.Name)
	}
	ch.withoutAcks = ch.withoutAcks || m.NoAck
	id := c.service.newConsumerID()
	s := &consumer{
		id: id, tag: m.Tag, channel: ch, queue: q, channelQueue: ch.newChannelQueue(q, b, id, m.Arguments),
		noAck: m.NoAck, exclusive: m.Exclusive, prefetch: ch.prefetch.Load(), arguments: keptArguments(m.Arguments),
		identities: identitiesFor(m.Arguments), stream: stream,
	}
	if stream != nil {
		s.noAck, s.channelQueue.stream = stream.chunks || m.NoAck, stream
		ch.run(ctx, func(ctx context.Context) error { return s.attachToStream(ctx, started) })
		return nil
	}
	ch.run(ctx, func(ctx context.Context) error { return s.attach(ctx, started) })
	return nil
}

// nameConsumer generates a tag if the client sent none. It fails if the client's tag is in use on
// the channel, or if the connection may have no more consumers.
func (ch *Channel) nameConsumer(m *ConsumerSpec) error {
	if refusal := ch.conn.checkCrowded(); refusal != nil {
		return refusal
	}
	o := &ch.conn.outbox
	o.mu.Lock()
	_, used := ch.tags[m.Tag]
	count := len(ch.conn.consumers)
	o.mu.Unlock()
	switch {
	case count >= maxConsumers:
		return amqp.NotAllowed("reached maximum (%d) of consumers per connection", maxConsumers).OfKind(amqp.KindLimitReached)
	case m.Tag == "":
		m.Tag = generatedName("amq.ctag-")
	case used:
		return amqp.NotAllowed("attempt to reuse consumer tag '%s'", m.Tag)
	}
	return nil
}

// attach attaches the consumer to its queue's group and waits for the result. The group's
// goroutine calls the callback, so that its output precedes the first delivery.
func (s *consumer) attach(ctx context.Context, started func(tag string)) error {
	ch, c := s.channel, s.channel.conn
	c.outbox.mu.Lock()
	c.addConsumer(s)
	s.maxUnwritten = min(max(unwrittenBudget/len(c.consumers), minUnwritten), maxUnwritten)
	c.outbox.mu.Unlock()
	c.timeouts.Watch(s.timeout())
	var err error
	for again := true; again; again = s.retarget(err) {
		result := make(chan error, 1)
		s.channelQueue.buffer.group.Attach(s.spec(), &s.channelQueue.buffer.receiver, func(err error) {
			if err == nil {
				started(s.tag)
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
		if s.stream == nil {
			s.beginPulling()
		}
		return nil
	}
	c.outbox.mu.Lock()
	c.removeConsumer(s.id)
	delete(ch.tags, s.tag)
	c.outbox.mu.Unlock()
	if errors.Is(err, queue.ErrExclusiveUse) {
		return topology.QueueInExclusiveUse(s.queue.Vhost, s.queue.Name)
	}
	return orNoSuchQueue(err, s.queue)
}

// addConsumer registers a consumer under its id and its tag. REQUIRES: the outbox's mutex is held.
func (c *Connection) addConsumer(s *consumer) {
	if c.consumers == nil {
		c.consumers = make(map[queue.ConsumerID]*consumer)
	}
	if s.channel.tags == nil {
		s.channel.tags = make(map[string]*consumer)
	}
	c.consumers[s.id], s.channel.tags[s.tag] = s, s
	c.service.crowd.Add(1)
}

// removeConsumer forgets a consumer's id, but not its tag. REQUIRES: the outbox's mutex is held.
func (c *Connection) removeConsumer(id queue.ConsumerID) {
	if s := c.consumers[id]; s != nil {
		if s.stream != nil {
			s.stream.end()
		}
		delete(c.consumers, id)
		c.service.crowd.Add(-1)
	}
}

// keptArguments returns the arguments that stay in memory with a consumer.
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

// Cancel stops a consumer, if there is one with that tag. Unacked deliveries stay with the channel. If
// the client wants an answer, Sink.AppendEnded follows the consumer's last delivery.
func (ch *Channel) Cancel(tag string, answer bool) {
	c := ch.conn
	c.flush()
	c.outbox.mu.Lock()
	s := ch.tags[tag]
	delete(ch.tags, tag)
	c.outbox.mu.Unlock()
	if s == nil {
		if answer {
			ch.Send(func(dst []byte) []byte { return ch.sink.AppendEnded(dst, tag) })
		}
		return
	}
	done := ch.begin()
	s.channelQueue.buffer.group.Detach(s.id, func() {
		c.outbox.mu.Lock()
		c.removeConsumer(s.id)
		ch.sharedPrefetch.sendAllTo(s, &c.outbox)
		if answer {
			c.outbox.putDelivery(delivery{to: s, isEnd: true})
		}
		c.outbox.mu.Unlock()
		done()
	})
}

// consumerCancelled tells the client that its consumer's queue was deleted. Called on
// the group's goroutine.
func (c *Connection) consumerCancelled(id queue.ConsumerID) {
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
	c.removeConsumer(id)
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
func (ch *Channel) tellCancelled(tag string) {
	if ch.conn.hearsCancels && ch.IsOpen() {
		ch.conn.outbox.put(func(dst []byte) []byte { return ch.sink.AppendCancelled(dst, tag) })
	}
}

// holdCancels delays tellCancelled for the channel's consumers of q, which is being deleted. The
// delay lasts until the returned function is called.
func (ch *Channel) holdCancels(q entry.QueueID) (release func()) {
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
