package amqp091

import (
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// channel is one AMQP channel. The goroutine that owns the messaging.Channel owns the fields.
type channel struct {
	*messaging.Channel
	conn    *connection
	pending amqp.MethodID // the latest method that may wait
	number  uint16
	closed  bool // the client has sent channel.close; only the reader uses this field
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
	ch.closed = true
	ch.conn.closed++
	ch.Close(func(dst []byte) []byte { return amqp.AppendMethod(dst, ch.number, &amqp.ChannelCloseOk{}) })
}

// discard handles a frame on a channel that waits for the client's close-ok.
func (ch *channel) discard(f amqp.Frame) {
	if f.Type != amqp.FrameMethod {
		return
	}
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDChannelCloseOk:
		ch.conn.forget(ch)
	case amqp.IDChannelClose:
		// Both sides closed at once: each gets its close-ok.
		ch.conn.send(ch.number, &amqp.ChannelCloseOk{})
	}
}
