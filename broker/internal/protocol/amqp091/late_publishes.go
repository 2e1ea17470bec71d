package amqp091

import (
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// noticeTime is how long a client may keep sending after connection.close. Then the broker closes
	// the socket, so that a client notices the close even if it never reads.
	noticeTime = time.Second
	// maxLateBytes bounds the bytes accepted during noticeTime, because groups apply no back-pressure
	// to a closing connection.
	maxLateBytes = 256 << 10
)

// errUnanswered ends a connection whose client keeps sending after connection.close.
var errUnanswered = errors.New("client keeps sending after connection.close")

// errEvicted ends a connection whose late publishes are dropped.
var errEvicted = errors.New("client has left, and a new one needs its place")

// latePublishes accepts publishes that arrive after a connection's channels are closed. It does so
// only for channels that use neither confirms nor transactions: if their publishes were dropped, the
// client could not find out. Publishes arrive late in two cases: the broker closes a connection whose
// client is not at fault, or the client closed its socket while the broker had paused reading. In
// both cases, the client published while it saw an open connection. Only the connection's reader
// uses this type.
type latePublishes struct {
	channels map[uint16]*channel
	bytes    int
}

// acceptsLatePublishes reports whether the connection accepts publishes after its channels are closed.
func (c *connection) acceptsLatePublishes() bool {
	return c.forced.Load() || c.state.Load() == connLeft
}

// keep retains a closed channel for its remaining publishes. If the channel can't accept late
// publishes, keep drops the channel's partly received publish instead.
func (l *latePublishes) keep(ch *channel) {
	if ch.mode.Load() != modePlain || !ch.conn.acceptsLatePublishes() {
		ch.dropContent()
		return
	}
	if l.channels == nil {
		l.channels = make(map[uint16]*channel)
	}
	l.channels[ch.number] = ch
}

// drop forgets a channel. ch may be nil.
func (l *latePublishes) drop(ch *channel) {
	if ch != nil {
		ch.dropContent()
		delete(l.channels, ch.number)
	}
}

// take handles a frame if it is part of a publish on a retained channel. An error can't be reported
// to the client, so any error just causes the channel to be dropped.
func (l *latePublishes) take(f amqp.Frame, bounded bool) {
	ch := l.channels[f.Channel]
	if ch == nil {
		return
	}
	if l.bytes += len(f.Payload); bounded && l.bytes > maxLateBytes {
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
