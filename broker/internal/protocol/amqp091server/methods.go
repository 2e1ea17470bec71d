package amqp091server

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/declare"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// frame handles one frame of an open channel. On error it also returns the method that failed.
// Publishes and acks are parsed in place, without an allocation.
func (ch *channel) frame(ctx context.Context, f amqp.Frame) (amqp.MethodID, error) {
	switch f.Type {
	case amqp.FrameHeader:
		return amqp.IDBasicPublish, ch.contentHeader(f.Payload)
	case amqp.FrameBody:
		return amqp.IDBasicPublish, ch.contentBody(f.Payload)
	}
	id, arguments, err := amqp.CutMethod(f.Payload)
	if err != nil {
		return 0, err
	}
	if next, _, _ := ch.Publisher.Expects(); next != messaging.NoPart {
		return id, unexpectedFrame(next)
	}
	switch id {
	case amqp.IDBasicPublish:
		return id, ch.basicPublish(arguments)
	case amqp.IDBasicAck:
		return id, ch.basicAck(arguments)
	case amqp.IDBasicNack:
		return id, ch.basicNack(arguments)
	case amqp.IDBasicReject:
		return id, ch.basicReject(arguments)
	}
	m, err := amqp.ParseMethod(f.Payload)
	if err != nil {
		return id, err
	}
	ch.pending = id
	return id, ch.method(ctx, m)
}

func (ch *channel) basicAck(arguments []byte) error {
	var m amqp.BasicAck
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.Settle(m.DeliveryTag, m.Multiple, messaging.Acked)
}

func (ch *channel) basicNack(arguments []byte) error {
	var m amqp.BasicNack
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.Settle(m.DeliveryTag, m.Multiple, orRejected(messaging.Nacked, m.Requeue))
}

func (ch *channel) basicReject(arguments []byte) error {
	var m amqp.BasicReject
	if err := m.Parse(arguments); err != nil {
		return err
	}
	return ch.Settle(m.DeliveryTag, false, orRejected(messaging.Requeued, m.Requeue))
}

// orRejected returns the outcome that a basic.nack or basic.reject asks for.
func orRejected(back messaging.Outcome, requeue bool) messaging.Outcome {
	if requeue {
		return back
	}
	return messaging.Rejected
}

// method handles the methods of the classes channel and access, and passes the others on.
func (ch *channel) method(ctx context.Context, m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ChannelOpen:
		return amqp.ChannelError("second 'channel.open' seen")
	case *amqp.ChannelClose:
		ch.channelClose()
	case *amqp.ChannelFlow:
		if !m.Active { // Like RabbitMQ, the broker can't pause deliveries: clients use a prefetch limit instead.
			return amqp.NotImplemented("active=false")
		}
		ch.reply(&amqp.ChannelFlowOk{Active: true})
	case *amqp.AccessRequest:
		ch.reply(&amqp.AccessRequestOk{Ticket: 1}) // Old clients send this. Tickets are ignored.
	default:
		return ch.topologyMethod(ctx, m)
	}
	return nil
}

// topologyMethod handles the methods of the classes exchange and queue, and passes the others on.
func (ch *channel) topologyMethod(ctx context.Context, m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ExchangeDeclare:
		if m.Passive {
			return ch.replyOrFail(ch.Declarer.FindExchange(m.Exchange), m.NoWait, &amqp.ExchangeDeclareOk{})
		}
		return ch.Declarer.DeclareExchange(ctx, declare.ExchangeSpec{
			Name: m.Exchange, Type: m.Type, Durable: m.Durable, AutoDelete: m.AutoDelete, Internal: m.Internal, Arguments: m.Arguments,
		}, ch.later(m.NoWait, &amqp.ExchangeDeclareOk{}))
	case *amqp.ExchangeDelete:
		return ch.Declarer.DeleteExchange(ctx, m.Exchange, m.IfUnused, ch.later(m.NoWait, &amqp.ExchangeDeleteOk{}))
	case *amqp.ExchangeBind:
		return ch.Declarer.Bind(ctx, topology.Binding{
			Source: m.Source, Destination: m.Destination, ToExchange: true, RoutingKey: m.RoutingKey, Arguments: m.Arguments,
		}, ch.later(m.NoWait, &amqp.ExchangeBindOk{}))
	case *amqp.ExchangeUnbind:
		return ch.Declarer.Unbind(ctx, topology.Binding{
			Source: m.Source, Destination: m.Destination, ToExchange: true, RoutingKey: m.RoutingKey, Arguments: m.Arguments,
		}, ch.later(m.NoWait, &amqp.ExchangeUnbindOk{}))
	case *amqp.QueueDeclare:
		if isExtension(m) {
			return ch.extension(ctx, m)
		}
		return ch.Declarer.DeclareQueue(ctx, declare.QueueSpec{
			Name: m.Queue, Durable: m.Durable, Exclusive: m.Exclusive, AutoDelete: m.AutoDelete, Arguments: m.Arguments,
			Passive: m.Passive, SkipCounts: m.NoWait,
		}, func(q declare.QueueInfo) {
			ch.replyUnless(m.NoWait, &amqp.QueueDeclareOk{Queue: q.Name, MessageCount: q.Messages, ConsumerCount: q.Consumers})
		})
	case *amqp.QueueBind:
		b := topology.Binding{Source: m.Exchange, Destination: m.Queue, RoutingKey: m.RoutingKey, Arguments: m.Arguments}
		return ch.Declarer.Bind(ctx, b, ch.later(m.NoWait, &amqp.QueueBindOk{}))
	case *amqp.QueueUnbind:
		b := topology.Binding{Source: m.Exchange, Destination: m.Queue, RoutingKey: m.RoutingKey, Arguments: m.Arguments}
		return ch.Declarer.Unbind(ctx, b, ch.later(false, &amqp.QueueUnbindOk{}))
	case *amqp.QueuePurge:
		return ch.Declarer.PurgeQueue(ctx, m.Queue, func(n uint32) { ch.replyUnless(m.NoWait, &amqp.QueuePurgeOk{MessageCount: n}) })
	case *amqp.QueueDelete:
		return ch.Declarer.DeleteQueue(ctx, m.Queue, m.IfUnused, m.IfEmpty, func(n uint32) {
			ch.replyUnless(m.NoWait, &amqp.QueueDeleteOk{MessageCount: n})
		})
	}
	return ch.basicMethod(ctx, m)
}

// basicMethod handles the methods of the classes basic, confirm and tx.
func (ch *channel) basicMethod(ctx context.Context, m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.BasicQos:
		return ch.replyOrFail(ch.basicQos(m), false, &amqp.BasicQosOk{})
	case *amqp.BasicConsume:
		noWait := m.NoWait // The group keeps the callback, which must not keep large arguments alive.
		return ch.Consume(ctx, messaging.ConsumerSpec{
			Queue: m.Queue, Tag: m.ConsumerTag, NoAck: m.NoAck, Exclusive: m.Exclusive, Arguments: m.Arguments,
		}, func(tag string) { ch.replyUnless(noWait, &amqp.BasicConsumeOk{ConsumerTag: tag}) })
	case *amqp.BasicCancel:
		ch.Cancel(m.ConsumerTag, !m.NoWait)
		return nil
	case *amqp.BasicGet:
		return ch.Get(ctx, m.Queue, m.NoAck)
	case *amqp.BasicRecover:
		return ch.replyOrFail(ch.basicRecover(m.Requeue), false, &amqp.BasicRecoverOk{})
	case *amqp.BasicRecoverAsync:
		return ch.basicRecover(m.Requeue)
	case *amqp.ConfirmSelect:
		return ch.replyOrFail(ch.confirmSelect(), m.NoWait, &amqp.ConfirmSelectOk{})
	case *amqp.TxSelect:
		return ch.replyOrFail(ch.EnableTransactions(), false, &amqp.TxSelectOk{})
	case *amqp.TxCommit:
		return ch.Commit(ctx, ch.later(false, &amqp.TxCommitOk{}))
	case *amqp.TxRollback:
		return ch.replyOrFail(ch.Rollback(), false, &amqp.TxRollbackOk{})
	}
	return amqp.CommandInvalid("unimplemented method")
}

func (ch *channel) basicQos(m *amqp.BasicQos) error {
	switch {
	case m.PrefetchSize != 0:
		return amqp.NotImplemented("prefetch_size!=0 (%d)", m.PrefetchSize)
	case m.Global:
		ch.SetSharedPrefetch(uint32(m.PrefetchCount))
	default:
		ch.SetPrefetch(uint32(m.PrefetchCount))
	}
	return nil
}

func (ch *channel) basicRecover(requeue bool) error {
	if !requeue {
		return amqp.NotImplemented("requeue=false")
	}
	ch.RequeueAll()
	return nil
}
