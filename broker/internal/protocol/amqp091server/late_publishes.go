package amqp091server

import (
	"errors"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// errUnanswered ends a connection whose client keeps sending after connection.close.
var errUnanswered = errors.New("client keeps sending after connection.close")

// takeLate handles a frame if it is part of a publish on a channel that takes late publishes. An error
// can't be reported to the client, so any error just causes the channel to be dropped.
func (c *connection) takeLate(f amqp.Frame, bounded bool) {
	ch := c.channels[f.Channel]
	if ch == nil {
		return
	}
	if c.lateBytes += len(f.Payload); bounded && c.lateBytes > transport.MaxLateBytes || ch.lateFrame(f) != nil {
		c.forget(ch)
	}
}

// lateFrame is like channel.frame, but ignores all methods except basic.publish.
func (ch *channel) lateFrame(f amqp.Frame) error {
	switch f.Type {
	case amqp.FrameHeader:
		return ch.contentHeader(f.Payload)
	case amqp.FrameBody:
		return ch.contentBody(f.Payload)
	}
	id, arguments, err := amqp.CutMethod(f.Payload)
	if err != nil || id != amqp.IDBasicPublish {
		return err
	}
	if next, _, _ := ch.Expects(); next != messaging.NoPart {
		return unexpectedFrame(next)
	}
	return ch.basicPublish(arguments)
}
