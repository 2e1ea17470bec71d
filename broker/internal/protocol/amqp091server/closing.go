package amqp091server

import (
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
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

// releaseAll releases the client's resources, and keeps only the channels that take late publishes.
func (c *connection) releaseAll() {
	c.Release()
	maps.DeleteFunc(c.channels, func(_ uint16, ch *channel) bool { return !ch.TakesLatePublishes() })
	c.last = nil
}

// releaseClosing releases the client's resources as soon as the connection starts to close, without
// waiting for close-ok.
func (c *connection) releaseClosing() {
	if c.State() != messaging.Running && c.released.IsZero() {
		c.releaseAll()
		c.released = time.Now()
		c.awaitCloseOk()
	}
}

// awaitCloseOk sets the read deadline for the client's close-ok, if one is expected.
func (c *connection) awaitCloseOk() {
	deadline := time.Time{}
	if c.State() != messaging.Abandoned {
		deadline = c.released.Add(transport.CloseTimeout)
	}
	c.socket.Conn.SetReadDeadline(deadline)
}

// discard handles a frame after connection.close was sent, or after the client has left. It returns
// true if the frame ends the connection, and an error if the client ignores the close for too long.
func (c *connection) discard(f amqp.Frame) (last bool, err error) {
	c.releaseClosing() // The close may have come while the reader paused with this frame.
	if c.socket.IsEvicted() {
		return false, transport.ErrEvicted
	}
	if f.Channel != 0 {
		closing := c.State() == messaging.Closing
		c.takeLate(f, closing)
		if closing && !c.reader.Buffered() && time.Since(c.released) > transport.NoticeTime {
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

// precedesLeave reports whether a frame of a client that has left is handled before the client's
// resources are released. Acks and rejections are, because they would be lost afterwards. Publishes may
// stand between them, but only up to MaxLateBytes and not during an alarm, since nothing slows them
// down. Any other method ends the run: its handler could no longer wait for other brokers.
func (c *connection) precedesLeave(f amqp.Frame) bool {
	switch f.Type {
	case amqp.FrameHeartbeat:
		return true
	case amqp.FrameMethod:
		if id, _, _ := amqp.CutMethod(f.Payload); id != amqp.IDBasicPublish {
			return id == amqp.IDBasicAck || id == amqp.IDBasicNack || id == amqp.IDBasicReject
		}
	}
	c.lateBytes += len(f.Payload)
	return c.BlockState() == messaging.NoAlarm && c.lateBytes <= transport.MaxLateBytes
}

// leave releases the resources of a client that disconnected before all its frames were read.
func (c *connection) leave() {
	c.server.Abandon(&c.socket, c.Connection, c.log)
	c.releaseClosing()
}

// leaveSocket sends close-ok, if the client waits for it, and lets the client close the socket.
// If err is not nil, leaveSocket closes the socket at once.
func (c *connection) leaveSocket(err error) {
	if err == nil && c.closeAsked {
		err = c.writeMethod(&amqp.ConnectionCloseOk{})
	} else if err == nil {
		// The client has answered connection.close. It may now be waiting for the end of the
		// stream, and may have sent more data after its answer.
		err = c.socket.CloseWrite()
	}
	if err != nil {
		c.socket.Close()
		return
	}
	c.server.Linger(c.socket.Conn)
}
