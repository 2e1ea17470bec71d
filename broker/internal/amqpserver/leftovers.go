package amqpserver

import (
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/amqp"
)

const (
	// noticeTime is how long a client may go on sending after connection.close, before its
	// socket is closed: it may never read, and has to notice.
	noticeTime = time.Second
	// maxLeftover bounds what is taken of it meanwhile. Its groups can't hold it back then.
	maxLeftover = 256 << 10
)

// errUnanswered ends a connection whose client goes on after connection.close.
var errUnanswered = errors.New("client goes on sending after connection.close")

// errEvicted ends a connection whose leftovers are dropped.
var errEvicted = errors.New("client has left, and a new one needs its place")

// leftovers are what is still taken of a client when its channels are closed: messages that
// it publishes without confirms. It has no other way to learn that they were dropped, and
// where the broker ends the connection for no fault of the client, or the client has closed
// its socket while it was not read, they came before the end. Owned by the reader.
type leftovers struct {
	channels map[uint16]*channel
	bytes    int
}

// keepsLeftovers reports whether there are to be any.
func (c *connection) keepsLeftovers() bool { return c.forced.Load() || c.state.Load() == connLeft }

// keep keeps a closed channel for what is left, or drops the publish that was arriving.
func (l *leftovers) keep(ch *channel) {
	if ch.mode.Load() != modePlain || !ch.conn.keepsLeftovers() {
		ch.dropContent()
		return
	}
	if l.channels == nil {
		l.channels = make(map[uint16]*channel)
	}
	l.channels[ch.number] = ch
}

// drop forgets a channel, nil for none.
func (l *leftovers) drop(ch *channel) {
	if ch != nil {
		ch.dropContent()
		delete(l.channels, ch.number)
	}
}

// take takes a frame, if it belongs to such a publish. There is nobody to tell of an error.
func (l *leftovers) take(f amqp.Frame, bounded bool) {
	ch := l.channels[f.Channel]
	if ch == nil {
		return
	}
	if l.bytes += len(f.Payload); bounded && l.bytes > maxLeftover {
		l.drop(ch)
		return
	}
	var err error
	switch f.Type {
	case amqp.FrameHeader:
		err = ch.contentHeader(f.Payload)
	case amqp.FrameBody:
		err = ch.contentBody(f.Payload)
	case amqp.FrameMethod:
		var id amqp.MethodID
		var arguments []byte
		if id, arguments, err = amqp.CutMethod(f.Payload); err == nil && id == amqp.IDBasicPublish {
			err = ch.basicPublish(arguments)
			ch.incoming.mandatory = false
		}
	}
	if err != nil {
		l.drop(ch)
	}
}
