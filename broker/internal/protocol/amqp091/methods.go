package amqp091

import (
	"context"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// A handler is named after the AMQP class and method that it handles: for example, basicNack
// handles basic.nack.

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
	if ch.incoming.expects != noContent {
		return id, ch.incoming.unexpectedMethod()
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
	return id, ch.method(ctx, m)
}

// method handles the AMQP methods that channel.frame does not handle itself. It passes
// the methods of the AMQP classes basic, confirm and tx to basicMethod.
func (ch *channel) method(ctx context.Context, m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ChannelOpen:
		return amqp.ChannelError("second 'channel.open' seen")
	case *amqp.ChannelClose:
		ch.channelClose()
	case *amqp.ChannelFlow:
		return ch.channelFlow(m)
	case *amqp.AccessRequest:
		ch.reply(&amqp.AccessRequestOk{Ticket: 1}) // Old clients send this. Tickets are ignored.
	case *amqp.ExchangeDeclare:
		return ch.exchangeDeclare(ctx, m)
	case *amqp.ExchangeDelete:
		return ch.exchangeDelete(ctx, m)
	case *amqp.ExchangeBind:
		return ch.exchangeBind(ctx, m)
	case *amqp.ExchangeUnbind:
		return ch.exchangeUnbind(ctx, m)
	case *amqp.QueueDeclare:
		return ch.queueDeclare(ctx, m)
	case *amqp.QueueBind:
		return ch.queueBind(ctx, m)
	case *amqp.QueueUnbind:
		return ch.queueUnbind(ctx, m)
	case *amqp.QueuePurge:
		return ch.queuePurge(ctx, m)
	case *amqp.QueueDelete:
		return ch.queueDelete(ctx, m)
	default:
		return ch.basicMethod(ctx, m)
	}
	return nil
}

func (ch *channel) basicMethod(ctx context.Context, m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.BasicQos:
		return ch.basicQos(m)
	case *amqp.BasicConsume:
		return ch.basicConsume(ctx, m)
	case *amqp.BasicCancel:
		return ch.basicCancel(m)
	case *amqp.BasicGet:
		return ch.basicGet(ctx, m)
	case *amqp.BasicRecover:
		return ch.basicRecover(m.Requeue, true)
	case *amqp.BasicRecoverAsync:
		return ch.basicRecover(m.Requeue, false)
	case *amqp.ConfirmSelect:
		return ch.confirmSelect(m)
	case *amqp.TxSelect:
		return ch.txSelect()
	case *amqp.TxCommit:
		return ch.txCommit(ctx)
	case *amqp.TxRollback:
		return ch.txRollback()
	}
	return amqp.CommandInvalid("unimplemented method")
}

// channelFlow answers a client that asks for deliveries to resume. Like RabbitMQ, the broker can't
// pause deliveries: clients use a prefetch limit instead.
func (ch *channel) channelFlow(m *amqp.ChannelFlow) error {
	if !m.Active {
		return amqp.NotImplemented("active=false")
	}
	ch.reply(&amqp.ChannelFlowOk{Active: true})
	return nil
}
