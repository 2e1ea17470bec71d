package amqp091server

import (
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// report handles a method's error by closing the channel or the connection. ch is nil if no channel
// is involved. Safe from any goroutine that owns ch.
//
// The reader then discards the frames of the channel or the connection until the client sends close-ok.
// For the connection's close-ok it waits at most CloseTimeout.
func (c *connection) report(ch *channel, id amqp.MethodID, err error) {
	e := c.Explain(id.String(), err)
	if e == nil {
		return
	}
	if e.Class == 0 && id != 0 {
		e = e.At(id)
	}
	if e.Connection || ch == nil {
		c.Fail(e)
	} else {
		ch.Fail(e)
	}
}

// startEnding prepares for the connection's end. A client that the broker closes has CloseTimeout for its close-ok.
func (c *connection) startEnding() {
	c.ending.OnRelease = c.keepLateChannels
	c.ending.Start(c.server.Server, c.Connection, &c.socket, c.log, transport.CloseTimeout)
}

// discard handles a frame after connection.close was sent, or after the client has left. It returns
// true if the frame ends the connection, and an error if the client ignores the close for too long.
func (c *connection) discard(f amqp.Frame) (last bool, err error) {
	c.ending.Release() // The close may have come while the reader paused with this frame.
	if c.socket.IsEvicted() {
		return false, transport.ErrEvicted
	}
	if f.Channel != 0 {
		c.takeLate(f)
		// A close-ok may stand among the buffered frames, so they are read first.
		if c.ending.IsClosedFor(transport.NoticeTime) && !c.reader.Buffered() {
			return false, errUnanswered
		}
		return false, nil
	}
	if f.Type != amqp.FrameMethod {
		return false, nil
	}
	switch id, _, _ := amqp.CutMethod(f.Payload); id {
	case amqp.IDConnectionCloseOk:
		return true, nil
	case amqp.IDConnectionClose:
		c.closeAsked = true
		return true, nil
	}
	return false, nil
}

// leaveSocket sends close-ok, if the client waits for it, and lets the client close the socket.
// If err is not nil, leaveSocket closes the socket at once, unless a WebSocket's close needs its answer.
func (c *connection) leaveSocket(err error) {
	if err == nil && c.closeAsked {
		err = c.writeMethod(&amqp.ConnectionCloseOk{})
	}
	if c.socket.Web != nil || (err == nil && !c.closeAsked) {
		// A client that has answered connection.close may now be waiting for the end of the
		// stream, and may have sent more data after its answer.
		err = c.socket.CloseWrite()
	}
	if err != nil {
		c.socket.Close()
		return
	}
	c.server.Linger(c.socket.Conn)
}
