package amqp091server

import (
	"errors"
	"maps"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// errUnanswered ends a connection whose client keeps sending after connection.close.
var errUnanswered = errors.New("client keeps sending after connection.close")

// keepLateChannels forgets the channels that the release has closed for good.
func (c *connection) keepLateChannels() {
	maps.DeleteFunc(c.channels, func(_ uint16, ch *channel) bool { return !ch.TakesLatePublishes() })
	c.last = nil
}

// takeLate handles a frame if it is part of a publish on a channel that takes late publishes. An error
// can't be reported to the client, so it just drops the channel. So does a frame beyond transport.MaxLateBytes.
func (c *connection) takeLate(f amqp.Frame) {
	ch := c.channels[f.Channel]
	if ch == nil {
		return
	}
	fits := c.ending.CountLate(len(f.Payload))
	if !fits {
		c.forget(ch)
		return
	}
	if err := ch.lateFrame(f); err != nil {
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
	if next, _, _ := ch.Publisher.Expects(); next != messaging.NoPart {
		return unexpectedFrame(next)
	}
	return ch.basicPublish(arguments)
}
