package messaging

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// These constants bound how many deliveries per consumer may wait for the socket. The connection's
// consumers share unwrittenBudget, and each gets between minUnwritten and maxUnwritten.
const (
	maxUnwritten    = 512
	minUnwritten    = 16
	unwrittenBudget = 1 << 16
	// creditFactor multiplies that bound if the consumer's prefetch alone limits the waiting deliveries enough: see
	// widenCredit.
	creditFactor = 16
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
	isVisitor    bool // see entry.VisitorKey
	isOnlooker   bool // see entry.OnlookerKey
	isAnnounced  bool // the ClientObserver knows it; the outbox's lock guards the field
	prefetch     uint32
	arguments    amqp.Table
	binding      *Source         // see ConsumerSpec.Source
	identities   *identities     // nil unless the client wants a unique id with each message: see identity.go
	stream       *streamConsumer // nil unless the queue is a stream

	// The field "get" is true for a Get. The field "written" is an optional callback that runs
	// after its message is written to the socket.
	get     bool
	written func()

	// lostBodies is set when the consumer's queue was in another broker's memory, and has ended. The writer must
	// then not fetch the bodies of the waiting deliveries: after a restart, that broker uses the same references for
	// messages of other queues.
	lostBodies atomic.Bool

	maxUnwritten int // limit on deliveries that wait for the socket, and so the most credit; set by consumer.attach

	// Owned by the connection's writer goroutine.
	uncredited int           // deliveries written since the writer last gave credit to the group
	unsettled  []entry.Range // the same deliveries, for a no-ack consumer
	heldBack   int           // deliveries that wait in writer.heldBack: see stale.go
	listed     bool          // whether this consumer is in writer.credited
	pulled                   // the credit of a consumer that pulls: see pull_credit.go
}

// ConsumerSpec describes a new consumer.
type ConsumerSpec struct {
	Queue     string // "" stands for the channel's last declared queue
	Tag       string // unique in the channel; "" for a generated tag
	NoAck     bool   // a message is settled as soon as it is written
	Exclusive bool
	Arguments amqp.Table
	Stream    *StreamSpec // if it is set, the queue must be a stream
	// Source is the binding that the protocol has made for this subscription, or nil. The consumer ends when the user
	// loses the right to it. An exclusive queue needs no Source, because all its bindings count.
	Source *Source
	// Puller makes the consumer pull: see Channel.SetCredit. The consumer must then be the channel's first and only
	// consumer, or follow one that has timed out.
	Puller Puller
	// Selects is a further filter for a stream's messages, as they are stored. One goroutine at a time calls it.
	Selects func(stored []byte) bool
}

// Consume starts a consumer. Output that the callback sends precedes the first delivery.
func (ch *Channel) Consume(ctx context.Context, m ConsumerSpec, started func(tag string)) error {
	if m.Puller != nil && ch.pull == nil {
		ch.pull = &pullCredit{Puller: m.Puller}
	}
	if m.Queue == declare.ReplyTo {
		return ch.consumeReplyTo(ctx, m, started)
	}
	c := ch.conn
	c.access.Watch()
	q, err := ch.Declarer.QueueFor(m.Queue, users.Read)
	if err != nil {
		return err
	}
	if refusal := c.checkOwnBindings(q); refusal != nil {
		return refusal
	}
	if refusal := topology.CheckConsumeArguments(q, m.Arguments); refusal != nil {
		return refusal
	}
	if err := ch.nameConsumer(&m); err != nil {
		return err
	}
	b := c.submitter.buffer(q.Group)
	if b == nil {
		return notHere(q)
	}
	var stream *streamConsumer
	if q.IsStream() {
		if stream, err = ch.newStreamConsumer(ctx, q, &m); err != nil {
			return err
		}
	} else if m.Stream != nil { // The client wants a stream, so another kind of queue counts as missing.
		return topology.NoSuchQueue(q.Vhost, q.Name)
	}
	ch.withoutAcks = ch.withoutAcks || m.NoAck
	id := c.service.newConsumerID()
	s := &consumer{
		id: id, tag: m.Tag, channel: ch, queue: q, channelQueue: ch.newChannelQueue(q, b, id, m.Arguments),
		noAck: m.NoAck, exclusive: m.Exclusive, prefetch: ch.prefetch.perConsumer.Load(), arguments: keptArguments(m.Arguments),
		identities: identitiesFor(m.Arguments), stream: stream, binding: m.Source,
	}
	s.isOnlooker = m.Arguments[entry.OnlookerKey] == true
	s.isVisitor = s.isOnlooker || m.Arguments[entry.VisitorKey] == true
	s.channelQueue.window = s.newWindow()
	if stream != nil {
		// The stream protocol gets whole chunks, and never acks them.
		s.noAck, s.channelQueue.stream = stream.WholeChunks || m.NoAck, stream
		ch.run(ctx, func(ctx context.Context) error { return s.attachToStream(ctx, started) })
		return nil
	}
	ch.run(ctx, func(ctx context.Context) error { return s.attach(ctx, started) })
	return nil
}

// nameConsumer generates a tag if the client sent none. It fails if the client's tag is in use on
// the channel, or if the connection may have no more consumers.
func (ch *Channel) nameConsumer(m *ConsumerSpec) error {
	if refusal := ch.conn.quota.checkCrowded(); refusal != nil {
		return refusal
	}
	consumers := &ch.conn.consumers
	switch {
	case consumers.countConsumers() >= maxConsumers:
		return amqp.NotAllowed("reached maximum (%d) of consumers per connection", maxConsumers).OfKind(amqp.KindLimitReached)
	case m.Tag == "":
		m.Tag = declare.GeneratedName("amq.ctag-")
	case consumers.consumerByTag(ch, m.Tag) != nil:
		return amqp.NotAllowed("attempt to reuse consumer tag '%s'", m.Tag)
	}
	return nil
}

// attach attaches the consumer to its queue's group and waits for the result. The group's
// goroutine calls the callback, so that its output precedes the first delivery.
func (s *consumer) attach(ctx context.Context, started func(tag string)) error {
	c := s.channel.conn
	c.consumers.addConsumer(s)
	s.economize()
	s.widenCredit()
	// Start the checks of the consumer timeout.
	c.supervisor.watch(s.timeout())
	result := make(chan error, 1)
	s.channelQueue.buffer.group.Attach(s.spec(), &s.channelQueue.buffer.receiver, func(err error) {
		if err == nil {
			started(s.tag)
		}
		result <- err
	})
	var err error
	select {
	case err = <-result:
	case <-ctx.Done():
		err = ctx.Err()
	}
	if err == nil {
		c.consumers.announceConsumer(s)
		if s.stream == nil { // For a stream, attachToStream does this after it has started the pump.
			s.beginPulling()
		}
		return nil
	}
	c.consumers.withdrawConsumer(s)
	if errors.Is(err, queue.ErrExclusiveUse) {
		return topology.QueueInExclusiveUse(s.queue.Vhost, s.queue.Name)
	}
	return declare.OrNoSuchQueue(err, s.queue)
}

// spec returns the description of the consumer for its group.
func (s *consumer) spec() queue.Consumer {
	c := s.channel.conn
	return queue.Consumer{
		ID: s.id, Channel: s.channel.id, Queue: s.queue.ID, NoAck: s.noAck, Exclusive: s.exclusive,
		Prefetch: s.prefetch, MaxUnwritten: uint32(s.maxUnwritten), Priority: s.priority(),
		OfLink:       c.isLink || s.isVisitor,
		IsVisitor:    s.isVisitor,
		IsOnlooker:   s.isOnlooker,
		NeedsDurable: c.isLink || s.identities != nil,
		Pulls:        s.channel.pull != nil && s.stream == nil,
	}
}

// economize saves memory while the broker has many consumers or much unread output. Each consumer after a
// connection's first then gets the smallest limit on unwritten deliveries. While much output is unread, the reader
// also pauses if its client keeps adding consumers without reading.
func (s *consumer) economize() {
	c := s.channel.conn
	isCongested := c.service.held.width() == narrow            // Much output is unread.
	isCrowded := c.service.crowd() > c.service.crowdBudget()/4 // The broker has many channels and consumers.
	if (isCongested || isCrowded) && c.consumers.countConsumers() > 1 {
		s.maxUnwritten = minUnwritten
	}
	if isCongested {
		c.outbox.CountUnreadConsumer()
	}
}

// widenCredit raises s.maxUnwritten if that costs no memory. A low limit makes the writer return credit often, and each
// return is a message to the leader. An unwritten delivery is also unacked. So if the consumer's prefetch is at most
// s.maxUnwritten, the prefetch alone bounds the unwritten deliveries, and a higher limit lets no more of them wait.
func (s *consumer) widenCredit() {
	if w := s.channelQueue.window; w != nil && int(w.limit) <= s.maxUnwritten {
		s.maxUnwritten *= creditFactor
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
	// The priorities up to BridgePriority are reserved.
	return int32(min(max(n, queue.BridgePriority+1), 1<<31-1))
}

// Cancel stops a consumer, if there is one with that tag. Unacked deliveries stay with the channel. If
// the client wants an answer, Sink.AppendEnded follows the consumer's last delivery.
func (ch *Channel) Cancel(tag string, answer bool) {
	c := ch.conn
	c.submitter.flush()
	s := c.consumers.beginCancel(ch, tag)
	if s == nil {
		if answer {
			ch.Send(func(dst []byte) []byte { return ch.sink.AppendEnded(dst, tag) })
		}
		return
	}
	done := ch.begin()
	s.channelQueue.buffer.group.Detach(s.id, func() {
		c.consumers.finishCancel(s, answer)
		done()
	})
}
