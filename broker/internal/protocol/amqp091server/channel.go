package amqp091server

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// channel is one AMQP channel. The goroutine that owns the messaging.Channel owns the fields.
type channel struct {
	*messaging.Channel
	conn    *connection
	pending amqp.MethodID // the latest method that may wait
	number  uint16
	closed  bool // the client has sent channel.close; only the reader uses this field
	// confirms is set once the client has sent confirm.select.
	confirms bool
	// early is a count of the connection's received bytes, taken before the broker sent its close-ok.
	early  uint64
	answer transport.Answer // to a basic.cancel; any goroutine may use it
}

// reply queues a method for the client, if the channel is still open.
func (ch *channel) reply(m amqp.Method) {
	ch.Send(func(dst []byte) []byte { return amqp.AppendMethod(dst, ch.number, m) })
}

// replyUnless is like reply, but does nothing if the client has set no-wait.
func (ch *channel) replyUnless(noWait bool, m amqp.Method) {
	if !noWait {
		ch.reply(m)
	}
}

// later returns a callback that calls replyUnless.
func (ch *channel) later(noWait bool, m amqp.Method) func() {
	return func() { ch.replyUnless(noWait, m) }
}

// replyOrFail calls replyUnless if err is nil, and returns err.
func (ch *channel) replyOrFail(err error, noWait bool, m amqp.Method) error {
	if err == nil {
		ch.replyUnless(noWait, m)
	}
	return err
}

// channelClose handles the client's channel.close.
func (ch *channel) channelClose() {
	ch.closed, ch.early = true, ch.conn.reader.Received()
	ch.conn.closed++
	ch.Close(func(dst []byte) []byte { return amqp.AppendMethod(dst, ch.number, &amqp.ChannelCloseOk{}) })
}

// trailsClose reports whether a frame came between the client's channel.close and the broker's close-ok.
// Like RabbitMQ, the broker discards such a frame (AMQP 0-9-1, channel.close), and takes a later one
// for an error. A channel.open is never discarded, because the client would wait for ever.
//
// REQUIRES: ch.closed.
func (ch *channel) trailsClose(f amqp.Frame) bool {
	received := ch.conn.reader.Received()
	if ch.Busy() {
		ch.early = received
	}
	id, _, _ := amqp.CutMethod(f.Payload)
	return received == ch.early && (f.Type != amqp.FrameMethod || id != amqp.IDChannelOpen)
}

// discard handles a frame on a channel that one side has begun to close.
func (ch *channel) discard(f amqp.Frame) {
	if f.Type != amqp.FrameMethod {
		return
	}
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDChannelCloseOk:
		if !ch.closed {
			ch.conn.forget(ch)
		}
	case amqp.IDChannelClose:
		// Both sides closed at once, or the client closed twice: each close gets its close-ok.
		ch.Await()
		ch.conn.send(ch.number, &amqp.ChannelCloseOk{})
	}
}
