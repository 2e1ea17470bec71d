package amqp091

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/overdue"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/queue"
)

// The states of a connection once it is open.
const (
	connRunning uint32 = iota
	connClosing        // connection.close was sent: only close-ok and latePublishes are handled
	connLeft           // the client has closed its socket: only latePublishes are handled
	connEnded          // nothing more is read or queued for the client
)

// connection is a client's connection. The goroutine that runs connection.serve is called the
// reader. The reader owns all fields unless noted otherwise.
type connection struct {
	server  *Server
	socket  net.Conn
	log     *slog.Logger
	name    string // "127.0.0.1:54084 -> 127.0.0.1:5672"
	id      string // unique in the cluster; identifies the owner of exclusive queues
	started time.Time

	// These fields are negotiated in the handshake and are constant afterwards. The fields user,
	// vhost and frameMax are copied from the session.
	session     session
	user, vhost string
	frameMax    uint32

	reader     *amqp.Reader
	slot       slots.Slot // the reader's turn to use a CPU
	writerDone chan struct{}
	work       sync.WaitGroup // counts pending methods and closing channels

	state         atomic.Uint32
	stalls        stalls      // tracks when the reader waits for this broker, not for the client
	forced        atomic.Bool // the broker closed the connection, and the client is not at fault
	evicted       atomic.Bool // the client has left; the broker drops the publishes that it has not read
	needsQueue    atomic.Bool // the client is a link, and has published a mandatory message: see refuseOrphans
	cause         atomic.Pointer[string]
	cancelMethods context.CancelFunc // cancels the pending methods

	channels      map[uint16]*channel
	last          *channel // the channel of the last frame
	groupBuffers  groupBuffers
	dirty         []*groupBuffer // buffers that have ops to submit
	freesKeys     bool           // those buffers settle messages of a queue that deduplicates
	routes        routeCache
	permits       permitCache
	publishes     bool        // the client has published
	exclusive     bool        // the client has declared an exclusive queue
	uncounted     bool        // the connection no longer counts toward connection limits
	closeAsked    bool        // the client has sent connection.close and waits for close-ok
	relocations   relocations // tracks queues that are relocated
	released      time.Time   // when the closing connection released the client's resources
	latePublishes latePublishes
	tally         tally // the reader's local counts, which it later adds to the shared counters

	linkProperties  []byte // reused by withoutLinkProducer
	delayProperties []byte // see takeDelay

	outbox outbox
	// Guarded by the outbox's mutex.
	counts       figures.Counters
	published    figures.Published
	consumers    map[queue.ConsumerID]*consumer
	openChannels map[*channel]struct{}

	sent           atomic.Uint64 // bytes written to the socket
	channelCount   atomic.Int32  // len(channels)
	closedChannels atomic.Int32  // number of closed channels that are still in connection.channels
	heartbeat      heartbeat
	timeouts       overdue.Timer[*channelQueue]
	holding        holding
	dropsQueues    atomic.Bool // the connection's exclusive queues are being deleted
}

// connName returns a connection's name in RabbitMQ's format.
func connName(socket net.Conn) string {
	return fmt.Sprintf("%s -> %s", socket.RemoteAddr(), socket.LocalAddr())
}

// serve runs a connection, from the protocol header until the socket closes.
func (c *connection) serve(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c.cancelMethods = cancel
	if err := c.handshake(ctx); err != nil {
		if !base.IsLogged(err) && !errors.Is(err, errNoLogin) {
			c.log.Info("connection refused", "err", err)
		}
		c.socket.Close()
		return
	}
	c.log.Info("connection opened", "user", c.user, "vhost", c.vhost, "client", c.session.clientName())
	go newWriter(ctx, c).run()
	c.heartbeat.start(c)
	c.slot.Begin()
	c.reader.SetSlot(idleSlot{c})
	err := c.read(ctx)
	c.slot.End()
	if err != nil {
		c.outbox.clientHasLeft()
		c.uncount() // Do this first: releasing the client's resources may be slow.
	}
	cancel()
	c.end(err)
}

// read handles frames until the connection must end. It returns nil after a close that
// both sides agreed on.
func (c *connection) read(ctx context.Context) error {
	for {
		if len(c.dirty)+len(c.tally.entries) > 0 && !c.reader.Buffered() {
			c.flush()
			c.tally.flush(c)
		}
		c.releaseClosing()
		frame, err := c.reader.Next()
		c.releaseClosing()
		if errors.Is(err, os.ErrDeadlineExceeded) && (time.Since(c.released) < closeTimeout || c.state.Load() == connLeft) {
			c.awaitCloseOk() // c.fail or c.followSoon set the deadline to wake the reader.
			continue
		}
		if errors.Is(err, os.ErrDeadlineExceeded) && c.state.Load() == connRunning {
			c.socket.SetReadDeadline(time.Time{}) // c.followSoon set the deadline to wake the reader.
			c.followQueues()
			continue
		}
		if err != nil {
			return c.unreadable(err)
		}
		if c.outbox.checkRead.Load() {
			c.flush()
			c.awaitReadable(frame)
		}
		switch {
		case c.state.Load() != connRunning:
			if done, err := c.discard(frame); done || err != nil {
				return err
			}
		case frame.Type == amqp.FrameHeartbeat:
		case frame.Channel == 0:
			if done, err := c.connectionMethod(frame); done || err != nil {
				return err
			}
		default:
			c.channelFrame(ctx, frame)
		}
	}
}

// wait calls f and marks the connection as stalled until f returns. f blocks on something inside
// this broker. Meanwhile, the calling goroutine gives up its slot (its turn to use a CPU).
func (c *connection) wait(slot *slots.Slot, f func()) {
	c.stalls.begin(c)
	slot.ReleaseDuring(f)
	c.holding.touch()
	c.stalls.end()
}

// awaitReadable waits while reading is paused. If the client disconnects meanwhile, its resources
// are released at once, unless the next frame has to be handled first.
func (c *connection) awaitReadable(next amqp.Frame) {
	// Pending output counts toward the memory that the connection holds, because the output stays in
	// memory until the client reads it.
	unread := c.outbox.unread()
	c.hold(unread)
	defer c.hold(-unread)
	for again := true; again; {
		var left bool
		c.wait(&c.slot, func() { c.relocations.whileIdle(func() { left = c.outbox.awaitReadable() }) })
		if left && c.precedesLeave(next) {
			return
		}
		if left {
			c.leave()
		}
		again = left
		if c.followQueues() {
			c.socket.SetReadDeadline(time.Time{}) // releaseClosing sets a new deadline if needed.
			again = true
		}
	}
}

// unreadable handles the end of the stream and a malformed frame.
func (c *connection) unreadable(err error) error {
	var protocol *amqp.Error
	if !errors.As(err, &protocol) {
		return err
	}
	if c.state.Load() == connRunning {
		c.releaseAll()
		c.fail(protocol)
	}
	// The bytes after a malformed frame can't be split into frames. Discard them, including the
	// client's close-ok, until the stream ends.
	c.socket.SetReadDeadline(time.Now().Add(closeTimeout))
	c.slot.End()
	io.Copy(io.Discard, c.socket)
	return protocol
}

// connectionMethod handles a frame on channel 0. It returns true if the frame is connection.close
// or close-ok.
func (c *connection) connectionMethod(f amqp.Frame) (done bool, err error) {
	if f.Type != amqp.FrameMethod {
		c.report(nil, 0, amqp.UnexpectedFrame("type %d, all octets = <<>>", f.Type))
		return false, nil
	}
	m, err := amqp.ParseMethod(f.Payload)
	if err != nil {
		c.report(nil, 0, err)
		return false, nil
	}
	switch m := m.(type) {
	case *amqp.ConnectionClose:
		c.log.Debug("client closes the connection", "code", m.ReplyCode, "text", m.ReplyText)
		c.releaseAll()
		c.closeAsked = true
		return true, nil
	case *amqp.ConnectionUpdateSecret:
		// The password is checked when a connection is opened, and not again.
		c.outbox.send(0, &amqp.ConnectionUpdateSecretOk{})
	case *amqp.ConnectionCloseOk:
		return true, nil
	default:
		c.report(nil, m.ID(), amqp.ChannelError("unexpected method in connection state running"))
	}
	return false, nil
}

// channelFrame handles a frame on a channel.
func (c *connection) channelFrame(ctx context.Context, f amqp.Frame) {
	ch := c.channel(f.Channel)
	switch {
	case ch == nil:
		if err := c.channelOpen(f); err != nil {
			c.report(nil, 0, err)
		}
	case !ch.isOpen():
		ch.discard(f)
	default:
		if id, err := ch.frame(ctx, f); err != nil {
			// Acks that came before the error are valid. They must reach their groups before the
			// groups learn that the channel is closed, or the groups would requeue the acked messages.
			c.flush()
			c.report(ch, id, err)
		}
	}
}

// channel returns the channel with the given number, or nil if there is none. It blocks while that
// channel has a pending method.
func (c *connection) channel(number uint16) *channel {
	ch := c.last
	if ch == nil || ch.number != number {
		if ch = c.channels[number]; ch == nil {
			return nil
		}
		c.last = ch
	}
	ch.await()
	if ch.state.Load() == channelClosed {
		c.forget(ch)
		return nil
	}
	return ch
}

// channelOpen handles a frame on a channel that is not open: any method but channel.open
// is an error.
func (c *connection) channelOpen(f amqp.Frame) error {
	if f.Type != amqp.FrameMethod {
		return amqp.UnexpectedFrame("expected method frame, got non method frame instead")
	}
	m, err := amqp.ParseMethod(f.Payload)
	if err != nil {
		return err
	}
	if _, ok := m.(*amqp.ChannelOpen); !ok {
		return amqp.ChannelError("expected 'channel.open'").At(m.ID())
	}
	if c.closedChannels.Load() > 0 {
		c.forgetClosed()
	}
	if n, limit := len(c.channels), int(c.session.channelMax); n >= limit {
		return amqp.NotAllowed("number of channels opened (%d) has reached the negotiated channel_max (%d)", n, limit)
	}
	if refusal := c.countChannel(); refusal != nil {
		return refusal
	}
	if c.channels == nil {
		c.channels = make(map[uint16]*channel)
	}
	ch := newChannel(c, f.Channel)
	c.channels[f.Channel] = ch
	c.channelCount.Add(1)
	c.outbox.send(f.Channel, &amqp.ChannelOpenOk{})
	return nil
}

// forget frees a channel's number.
func (c *connection) forget(ch *channel) {
	if c.channels[ch.number] != ch {
		return
	}
	delete(c.channels, ch.number)
	c.channelCount.Add(-1)
	if ch.state.Swap(channelClosed) == channelClosed {
		c.closedChannels.Add(-1)
	}
	if c.last == ch {
		c.last = nil
	}
}

// forgetClosed frees the numbers of all channels that have closed.
func (c *connection) forgetClosed() {
	for _, ch := range c.channels {
		if ch.state.Load() != channelClosed {
			continue
		}
		select {
		case <-ch.busy:
			c.forget(ch)
		default:
		}
	}
}
