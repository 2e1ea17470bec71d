package messaging

import (
	"context"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Direct reply-to (docs/contributing/behaviours.md, behaviour 22) works as follows:
//
//  1. A requester consumes from the pseudo-queue declare.ReplyTo.
//  2. It publishes requests whose reply_to property names the pseudo-queue. The broker replaces
//     that name by one that is unique to the consumer.
//  3. The responder publishes to that name through the default exchange.
//
// The unique name belongs to the reply queue: an exclusive, auto-delete queue that the broker
// declares for the consumer. So answers can come from any broker, and the queue is deleted with the
// channel. RabbitMQ has no such queue, so the reply queue is hidden from clients: they can only
// declare it passively and publish to it.

// WithoutHiddenQueues removes the reply queues and the queues in which exchanges keep their recent history from a
// list. The result reuses the slice.
func WithoutHiddenQueues(queues []*topology.Queue) []*topology.Queue {
	return slices.DeleteFunc(queues, func(q *topology.Queue) bool { return declare.IsReplyQueue(q.Name) || q.IsHidden() })
}

// consumeReplyTo starts a consumer of declare.ReplyTo. The checks and their order are
// RabbitMQ's. No permission is needed.
func (ch *Channel) consumeReplyTo(ctx context.Context, m ConsumerSpec, started func(tag string)) error {
	if err := ch.nameConsumer(&m); err != nil {
		return err
	}
	switch {
	case !m.NoAck:
		return amqp.PreconditionFailed("reply consumer cannot acknowledge")
	case ch.ReplyQueue() != "":
		return amqp.PreconditionFailed("reply consumer already set")
	}
	c := ch.conn
	metadata := c.service.metadata
	wanted := topology.Queue{
		Vhost: c.vhost, Name: declare.GeneratedName(topology.ReplyQueuePrefix), Exclusive: true, AutoDelete: true, Owner: c.id, Type: topology.QueueType(nil),
	}
	b := c.submitter.buffer(metadata.MemoryGroup())
	c.exclusive.willDeclare() // If the queue outlives the channel, it is deleted with the connection.
	s := &consumer{id: c.service.newConsumerID(), tag: m.Tag, channel: ch, noAck: true, arguments: keptArguments(m.Arguments)}
	ch.run(ctx, func(ctx context.Context) error {
		q, _, err := metadata.DeclareQueue(ctx, wanted)
		if err != nil {
			return err
		}
		s.queue, s.channelQueue = q, ch.newChannelQueue(q, b, s.id, nil)
		if err := s.attach(ctx, started); err != nil {
			return err
		}
		ch.replies = s
		return nil
	})
	return nil
}

// ReplyQueue returns the name of the channel's reply queue, or "" if the channel has no reply
// consumer.
func (ch *Channel) ReplyQueue() string {
	s := ch.replies
	if s == nil || ch.conn.consumers.consumerByTag(ch, s.tag) != s {
		return ""
	}
	return s.queue.Name
}

// withReplyQueue replaces declare.ReplyTo in a request's properties by the name of the channel's
// reply queue. The result is valid until the channel receives its next message.
func (p *Publisher) withReplyQueue(properties amqp.RawProperties) (amqp.RawProperties, error) {
	if properties.Flags()&amqp.FlagReplyTo == 0 {
		return properties, nil
	}
	if name, _ := properties.ReplyTo(); string(name) != declare.ReplyTo {
		return properties, nil
	}
	to := p.channel.ReplyQueue()
	if to == "" {
		return nil, amqp.PreconditionFailed("fast reply consumer does not exist")
	}
	in := &p.incoming
	in.properties = properties.AppendWithReplyTo(in.properties[:0], to)
	return in.properties, nil
}
