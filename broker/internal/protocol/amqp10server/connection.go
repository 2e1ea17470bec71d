package amqp10server

import (
	"context"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

// connection is a client's connection. The goroutine that runs connection.serve is called the reader.
type connection struct {
	transport.Conn

	// These fields are constant after the handshake.
	server                      *Server
	mechanism, container, vhost string
	frameSize                   int // of the frames that the broker sends

	frame      amqp10.Frame // the current one
	sessions   [maxSessions]*session
	numbers    map[uint16]bool // of the open channels
	number     uint16          // the last one given
	decoder    convert.Decoder
	route      []byte // the exchange and the key of a message that names them itself
	publishers int    // the sessions that publish
	alarmBytes int    // see countDuringAlarm
	receives   bool   // the client has attached a link on which it receives from a queue
	hasWarned  bool   // of dropped annotations

	alarmed    atomic.Bool           // an alarm blocks publishers
	attention  atomic.Bool           // the reader must call attend
	fatal      atomic.Pointer[fault] // why the reader has closed the connection
	closed     atomic.Bool           // the broker has sent close, so no frame may follow
	heldOutput int                   // the bytes that wait for windows and credit, in all sessions; owned by the writer
}

func (c *connection) serve(ctx context.Context, socket *transport.Socket) {
	_, err := c.Open(ctx, c.server.Transport, socket.Conn, nil, nil)
	if socket.Web != nil {
		c.Socket.UseWeb(socket.Web, frameSize)
	}
	c.Input.TakeUnread(socket.Input)
	if err == nil {
		err = c.handshake(ctx)
	}
	if err != nil {
		c.Refuse(err)
		return
	}
	ctx = c.Begin(ctx)
	c.ReadDuringAlarms(true)
	plain := &link{conn: c}
	err = plain.openChannel()
	if err == nil {
		c.Plain = plain.Channel
		err = c.read(ctx)
	} else {
		c.close(c.explain(err))
	}
	for _, s := range c.sessions {
		if s != nil {
			s.dropParts()
		}
	}
	c.Finish(err)
	c.Hold(-c.heldOutput) // The writer has ended.
	c.Leave()
}

// read handles frames. It returns nil if the connection ends in order.
func (c *connection) read(ctx context.Context) error {
	for {
		if c.attention.Load() && c.State() == messaging.Running {
			c.attend(ctx)
		}
		size, err := c.frame.Cut(c.Input.Unread(), maxFrame)
		c.Input.Discard(size)
		if err != nil {
			c.close(faultf(ofConnection, "connection:framing-error", "%v", err))
			return nil
		}
		admitted := c.Admit(c.next(size), size)
		if !admitted {
			return nil
		}
		if size == 0 { // The frame is incomplete.
			c.frame = amqp10.Frame{} // The last one would keep the input's old buffer alive.
			if err := c.Await(); err != nil {
				return err
			}
			continue
		}
		if last := c.handle(ctx); last {
			return nil
		}
	}
}

func (c *connection) next(size int) transport.Next {
	switch {
	case size == 0 || c.frame.Descriptor == amqp10.Disposition:
		return transport.Settlement
	case c.frame.Descriptor == amqp10.Transfer && c.session() != nil && c.session().publishes:
		return transport.Message
	}
	return transport.Request
}

// session returns the current frame's session, or nil.
func (c *connection) session() *session {
	if c.frame.Channel >= maxSessions {
		return nil
	}
	return c.sessions[c.frame.Channel]
}

// handle handles the current frame, and reports its error. It returns true after the client's close.
func (c *connection) handle(ctx context.Context) (last bool) {
	f := &c.frame
	s := c.session()
	running := c.State() == messaging.Running
	switch {
	case f.Descriptor == amqp10.Close:
		c.AwaitConfirms() // The client gets the outcomes of its last messages.
		if running && c.ReleaseInOrder() {
			c.Farewell = appendClose(nil, nil)
		}
		return true
	case f.Descriptor == 0: // a heartbeat
	case !running && (f.Descriptor != amqp10.Transfer || s == nil): // Only late publishes count now.
	case f.Type != amqp10.FrameAMQP:
		c.close(faultf(ofConnection, "connection:framing-error", "a frame has the type %d", f.Type))
	case f.Channel >= maxSessions:
		c.close(faultf(ofConnection, "connection:framing-error",
			"channel number (%d) exceeds maximum channel number (%d)", f.Channel, maxSessions-1))
	case s == nil && f.Descriptor == amqp10.Begin:
		c.begin()
	case s == nil || f.Descriptor == amqp10.Begin:
		c.close(faultf(ofConnection, "illegal-state", "the performative %#x is not expected on channel %d", f.Descriptor, f.Channel))
	default:
		if l, err := s.handle(ctx, f); err != nil && running {
			s.report(ctx, l, c.explain(err))
		}
	}
	return false
}

// close ends the connection because of an error.
func (c *connection) close(f *fault) {
	c.Flush()
	c.fatal.Store(f)
	c.Fail(amqp.NotAllowed("%v", f))
}

func appendClose(dst []byte, f *fault) []byte {
	return amqp10.NewFrame(dst, amqp10.FrameAMQP, 0, amqp10.Close).Encoded(f.encoded()).EndFrame()
}

// inOrder queues output behind the deliveries so far. The size is as for SendInOrder.
func (c *connection) inOrder(size int, encode messaging.Encode) {
	c.SendInOrder(size, func(dst []byte) []byte {
		if c.closed.Load() {
			return dst
		}
		return encode(dst)
	})
}

// sendFrame queues a frame behind the deliveries so far.
func (c *connection) sendFrame(frame []byte) {
	c.inOrder(len(frame), func(dst []byte) []byte { return append(dst, frame...) })
}

// holdOutput counts output that must wait as held memory. Only the writer calls it.
func (c *connection) holdOutput(n int) {
	c.heldOutput += n
	c.Hold(n)
}

// callAttend makes the reader call attend. Safe from any goroutine.
func (c *connection) callAttend() {
	c.attention.Store(true)
	c.Socket.Interrupt()
}

// attend resumes links after a timeout, ends those that have failed, and follows the alarms. It costs O(links).
func (c *connection) attend(ctx context.Context) {
	c.attention.Store(false)
	if c.alarmBytes > 0 && !c.alarmed.Load() {
		c.alarmBytes = 0
		c.ReadDuringAlarms(true)
	}
	for _, s := range c.sessions {
		if s == nil {
			continue
		}
		for _, l := range s.links {
			l.resumeAfterTimeout(ctx)
			if f := l.failure.Load(); f != nil && !l.detached {
				s.report(ctx, l, f)
			}
		}
		if !s.ended && s.windowClosed != s.mustCloseWindow() {
			s.sendFlow(nil)
		}
	}
}

// peer implements messaging.Peer. Its methods must not use connection.Connection, which may not be set yet.
type peer struct {
	*transport.Socket
	c *connection
}

func (p peer) Describe(d *apitypes.Connection) {
	d.Protocol = p.ProtocolName("AMQP 1-0")
	d.AuthMechanism = p.c.mechanism
	d.ContainerID = p.c.container
	d.FrameMax = uint32(p.c.frameSize)
	d.ChannelMax = maxSessions - 1
	d.Timeout = int64(p.c.server.IdleTimeout.Seconds())
	p.DescribeTLS(d)
}

func (p peer) AppendHeartbeat(dst []byte) []byte {
	if p.c.closed.Load() {
		return dst
	}
	return amqp10.AppendFrameHeader(dst, amqp10.FrameAMQP, 0)
}

// AppendBlocked makes the reader close or open the windows.
func (p peer) AppendBlocked(dst []byte, reason string) []byte {
	p.c.alarmed.Store(reason != "")
	p.c.callAttend()
	return dst
}

func (p peer) AppendClose(dst []byte, e *amqp.Error) []byte {
	p.c.closed.Store(true)
	if f := p.c.fatal.Load(); f != nil {
		return appendClose(dst, f)
	}
	return appendClose(dst, faultOf(e))
}
