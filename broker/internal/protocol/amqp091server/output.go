package amqp091server

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// peer implements messaging.Peer. Its methods must not use connection.Connection, which may not be set yet.
type peer struct {
	*transport.Socket
	c *connection
}

func (p peer) Describe(d *apitypes.Connection) {
	s := &p.c.session
	d.Protocol, d.AuthMechanism, d.FrameMax, d.ChannelMax = p.ProtocolName("AMQP 0-9-1"), s.mechanism, s.frameMax, int(s.channelMax)
	p.DescribeTLS(d)
}

func (peer) AppendHeartbeat(dst []byte) []byte { return amqp.AppendHeartbeat(dst) }

func (p peer) AppendBlocked(dst []byte, reason string) []byte {
	switch {
	case !p.c.session.can.blocked:
		return dst
	case reason == "":
		return amqp.AppendMethod(dst, 0, &amqp.ConnectionUnblocked{})
	}
	return amqp.AppendMethod(dst, 0, &amqp.ConnectionBlocked{Reason: reason})
}

func (peer) AppendClose(dst []byte, e *amqp.Error) []byte {
	return amqp.AppendMethod(dst, 0, e.ConnectionClose())
}

// send queues a method's frame.
func (c *connection) send(channel uint16, m amqp.Method) {
	c.Send(func(dst []byte) []byte { return amqp.AppendMethod(dst, channel, m) })
}

// sink implements messaging.Sink.
type sink struct{ ch *channel }

func (s sink) AppendAck(dst []byte, tag uint64, multiple bool) []byte {
	return amqp.AppendAck(dst, s.ch.number, tag, multiple)
}

func (s sink) AppendNack(dst []byte, tag uint64) []byte {
	return amqp.AppendNack(dst, s.ch.number, tag, false)
}

func (s sink) AppendReturn(dst []byte, m entry.Content) []byte {
	dst = amqp.AppendReturn(dst, s.ch.number, amqp.CodeNoRoute, amqp.ReplyName(amqp.CodeNoRoute), m.Exchange, m.RoutingKey)
	return amqp.AppendContent(dst, s.ch.number, s.ch.conn.session.frameMax, m.Properties, m.Body)
}

func (s sink) AppendDelivery(dst []byte, d messaging.Delivery) []byte {
	number := s.ch.number
	if d.Get {
		dst = amqp.AppendGetOk(dst, number, d.Tag, d.Redelivered, d.Exchange, d.RoutingKey, d.Remaining)
	} else {
		dst = amqp.AppendDeliver(dst, number, d.Consumer, d.Tag, d.Redelivered, d.Exchange, d.RoutingKey)
	}
	dst = amqp.AppendHeader(dst, number, uint64(d.Size), d.Properties)
	return amqp.AppendBody(dst, number, s.ch.conn.session.frameMax, d.Body)
}

func (s sink) AppendPiece(dst, rest []byte, limit int) ([]byte, int) {
	n := min(len(rest), amqp.MaxBody(min(s.ch.conn.session.frameMax, uint32(limit))))
	return amqp.AppendFrame(dst, amqp.FrameBody, s.ch.number, rest[:n]), n
}

func (s sink) AppendEmpty(dst []byte) []byte {
	return amqp.AppendMethod(dst, s.ch.number, &amqp.BasicGetEmpty{})
}

func (s sink) AppendEnded(dst []byte, consumer string) []byte {
	return amqp.AppendMethod(dst, s.ch.number, &amqp.BasicCancelOk{ConsumerTag: consumer})
}

func (s sink) AppendCancelled(dst []byte, consumer string) []byte {
	return amqp.AppendMethod(dst, s.ch.number, &amqp.BasicCancel{ConsumerTag: consumer, NoWait: true})
}

func (s sink) AppendClose(dst []byte, e *amqp.Error) []byte {
	return amqp.AppendMethod(dst, s.ch.number, e.ChannelClose())
}

func (s sink) Failed(err error) { s.ch.conn.report(s.ch, s.ch.pending, err) }

// frameSize returns the size of the frame with which the broker's output begins.
func frameSize(output []byte) int {
	const lengthAt, overhead = 3, 8 // AMQP 0-9-1, section 4.2.3
	return int(binary.BigEndian.Uint32(output[lengthAt:])) + overhead
}
