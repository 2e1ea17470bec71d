package amqp091

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/group/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// closeTimeout is how long a client has to answer connection.close, to read the remaining output,
	// and finally to close its socket.
	closeTimeout = 5 * time.Second
	// releaseTimeout bounds how long a closing channel or connection waits for its messages to be
	// requeued or dead-lettered, and for its exclusive queues to be deleted.
	releaseTimeout = 10 * time.Second
)

// report handles a method's error by closing the channel or the connection. ch is nil if no channel
// is involved. Safe from any goroutine that owns ch.
func (c *connection) report(ch *channel, id amqp.MethodID, err error) {
	var e *amqp.Error
	if errors.Is(err, context.Canceled) && c.outbox.hasLeft() {
		return // The client no longer waits for the answer.
	}
	if !errors.As(err, &e) {
		level := slog.LevelError
		if errors.Is(err, context.Canceled) || errors.Is(err, raftgroup.ErrStopping) {
			level = slog.LevelDebug // The client has left, or is being disconnected.
		}
		c.log.Log(context.Background(), level, "method failed", "method", id.String(), "err", err)
		e = amqp.InternalError("%v", err)
	}
	if e.Class == 0 && id != 0 {
		e = e.At(id)
	}
	if e.Connection || ch == nil {
		c.fail(e)
	} else {
		ch.fail(e)
	}
}

// fail sends connection.close. The reader then releases the client's resources and discards frames
// until the client answers, for at most closeTimeout. Safe from any goroutine.
func (c *connection) fail(e *amqp.Error) {
	c.outbox.mu.Lock()
	failed := c.state.CompareAndSwap(connRunning, connClosing)
	if failed {
		c.outbox.putMethod(0, e.ConnectionClose())
	}
	c.outbox.mu.closing = true
	c.outbox.room.Broadcast()
	c.outbox.mu.Unlock()
	if failed {
		c.log.Info("connection closed", "code", e.Code, "text", e.Text)
		c.socket.SetReadDeadline(time.Now()) // Wake the reader.
	}
}

// releaseClosing releases the client's resources as soon as the connection starts to close, without
// waiting for close-ok.
func (c *connection) releaseClosing() {
	if c.state.Load() != connRunning && c.released.IsZero() {
		c.releaseAll()
		c.released = time.Now()
		c.awaitCloseOk()
	}
}

// awaitCloseOk sets the read deadline for the client's close-ok, if one is expected.
func (c *connection) awaitCloseOk() {
	deadline := time.Time{}
	if c.state.Load() != connLeft {
		deadline = c.released.Add(closeTimeout)
	}
	c.socket.SetReadDeadline(deadline)
}

// forceClosed closes a connection whose client is not at fault. Publishes without confirms are
// still accepted until the client notices the close. Safe from any goroutine.
func (c *connection) forceClosed(e *amqp.Error) {
	c.forced.Store(true)
	c.fail(e)
}

// discard handles a frame after connection.close was sent, or after the client has left. It returns
// true if the frame ends the connection, and an error if the client ignores the close for too long.
func (c *connection) discard(f amqp.Frame) (last bool, err error) {
	if c.evicted.Load() {
		return false, errEvicted
	}
	if f.Channel != 0 {
		closing := c.state.Load() == connClosing
		c.latePublishes.take(f, closing)
		if closing && !c.reader.Buffered() && time.Since(c.released) > noticeTime {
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

// checkHangup checks whether the client has hung up. It is called every watchInterval while the connection
// is stalled. The argument n counts the calls during one stall, starting at 0.
func (c *connection) checkHangup(n int) {
	if hungUp(c.socket) {
		c.outbox.clientHasLeft()
		c.cancelMethods()
		return
	}
	if n%checksPerHeartbeat == 0 {
		// If the client closed its socket with unsent data, this write provokes a TCP reset.
		c.outbox.sendHeartbeat()
	}
	c.server.closeQuietHolders()
}

// giveUp treats the client of a stalled or broken connection as if it had closed its socket. Unlike
// abort, giveUp keeps the publishes and settlements that have arrived. Safe from any goroutine.
func (c *connection) giveUp(err error) {
	c.setCause(err)
	c.outbox.clientHasLeft()
	c.cancelMethods()
	c.outbox.end()
	hangUp(c.socket)
}

// precedesLeave reports whether a frame of a client that has left is handled before the client's
// resources are released. Acks and rejections are, because they would be lost afterwards. Publishes may
// stand between them, but only up to maxLateBytes and not during an alarm, since nothing slows them
// down. Any other method ends the run: its handler could no longer wait for other brokers.
func (c *connection) precedesLeave(f amqp.Frame) bool {
	if c.state.Load() != connRunning {
		return false
	}
	switch f.Type {
	case amqp.FrameHeartbeat:
		return true
	case amqp.FrameMethod:
		if id, _, _ := amqp.CutMethod(f.Payload); id != amqp.IDBasicPublish {
			return id == amqp.IDBasicAck || id == amqp.IDBasicNack || id == amqp.IDBasicReject
		}
	}
	c.latePublishes.bytes += len(f.Payload)
	c.outbox.mu.Lock()
	defer c.outbox.mu.Unlock()
	return c.outbox.mu.blocked == "" && c.latePublishes.bytes <= maxLateBytes
}

// leave handles a client that disconnected before all its frames were read. It releases the client's
// resources and stops counting the client toward connection limits. Publishes that are still in the
// socket are processed once publishers are unblocked. If no channel can have such publishes, the
// connection ends now.
func (c *connection) leave() {
	if c.state.CompareAndSwap(connRunning, connLeft) {
		c.log.Info("client has left before all its frames were read", "err", c.causeOr(io.EOF))
		c.outbox.end()
	}
	c.server.config.Sockets.Abandon(c.socket, c.evict)
	c.uncount()
	c.releaseClosing()
	c.outbox.released(len(c.latePublishes.channels) > 0)
}

// evict makes room for a new client's socket. It ends a connection whose client has left, and drops
// the publishes that the broker has not yet read from that connection. Safe from any goroutine.
func (c *connection) evict() {
	c.log.Warn("no room for more sockets: the unread publishes of a client that has left are dropped")
	c.evicted.Store(true)
	hangUp(c.socket) // Without this call, closing a TLS socket may wait for the client.
	c.abort(errEvicted)
}

// setCause records why the connection ends. Only the first cause is kept.
func (c *connection) setCause(err error) {
	text := err.Error()
	c.cause.CompareAndSwap(nil, &text)
}

// causeOr returns the recorded cause, or err if there is none.
func (c *connection) causeOr(err error) error {
	if cause := c.cause.Load(); cause != nil {
		return errors.New(*cause)
	}
	return err
}

// abort ends a connection whose socket is unusable: nothing more is sent. Safe from any
// goroutine.
func (c *connection) abort(err error) {
	c.setCause(err)
	c.state.Store(connEnded)
	c.outbox.kill()
	c.socket.Close()
}

// releaseAll closes all channels, which requeues their unacked messages, and deletes the
// connection's exclusive queues. releaseContext bounds the wait for both.
func (c *connection) releaseAll() {
	c.flush()
	done := make(chan struct{})
	wait := base.NewCountdown(len(c.channels)+1, func() { close(done) })
	withoutAcks := false
	for _, ch := range c.channels {
		ch.await()
		ch.state.Store(channelClosed)
		withoutAcks = withoutAcks || ch.withoutAcks
	}
	c.awaitWritten(withoutAcks)
	for _, ch := range c.channels {
		ch.release(wait.Done)
		c.latePublishes.keep(ch)
	}
	clear(c.channels)
	c.last = nil
	c.channelCount.Store(0)
	c.closedChannels.Store(0)
	wait.Done()
	c.slot.ReleaseDuring(func() {
		// The connection's own context has ended or is about to.
		ctx, cancel := c.server.releaseContext()
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
			c.log.Warn("unacked messages will be requeued later", "err", context.Cause(ctx))
		}
		if !c.exclusive {
			return
		}
		c.exclusive = false
		c.dropsQueues.Store(true)
		if err := c.server.metadata.DeleteOwned(ctx, c.id); err != nil {
			c.log.Warn("exclusive queues will be deleted later", "err", context.Cause(ctx))
		}
	})
}

// awaitWritten waits until the writer has told the groups which deliveries it wrote to the socket.
// The wait is needed only if a channel has used no-ack mode. A client may close right after it
// reads a no-ack message. If the group did not know of that write yet, it would requeue a message
// that the client already has.
func (c *connection) awaitWritten(withoutAcks bool) {
	if withoutAcks {
		c.slot.ReleaseDuring(c.outbox.awaitWritten)
	}
}

// releaseContext bounds how long a closing channel or connection waits for other brokers. Work
// already started continues after the timeout.
func (s *Server) releaseContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	ctx, release := s.config.CallContext(ctx)
	return ctx, func() { release(); cancel() }
}

// end frees the connection's resources after the last read. err says why the connection ends; it
// is nil for a close that both sides agreed on.
func (c *connection) end(err error) {
	c.releaseAll()
	for _, ch := range c.latePublishes.channels {
		c.latePublishes.drop(ch)
	}
	c.routes.forget(c)
	c.state.Store(connEnded)
	c.heartbeat.stop()
	c.timeouts.Stop()
	c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	c.outbox.end()
	<-c.writerDone
	c.outbox.kill()
	c.tally.flush(c)
	// Remove the connection from the server's list before close-ok is sent: the client may reconnect
	// at once, and must not hit the connection limit.
	c.unlist()
	c.leaveSocket(err)
	c.work.Wait()
	switch err = c.causeOr(err); {
	case err == nil, errors.Is(err, io.EOF):
		c.log.Info("connection ended")
	default:
		c.log.Info("connection ended", "err", err)
	}
}

// leaveSocket sends close-ok, if the client waits for it, and lets the client close the socket.
// If err is not nil, leaveSocket closes the socket at once.
func (c *connection) leaveSocket(err error) {
	if err == nil && c.closeAsked {
		err = c.writeMethod(&amqp.ConnectionCloseOk{})
	} else if err == nil {
		// The client has answered connection.close. It may now be waiting for the end of the
		// stream, and may have sent more data after its answer.
		err = closeWrite(c.socket)
	}
	if err != nil {
		c.socket.Close()
		return
	}
	c.server.closingSockets.add(c.socket)
}

// closeWrite shuts down the writing side of the socket.
func closeWrite(socket net.Conn) error {
	half, ok := socket.(interface{ CloseWrite() error }) // TCP and TLS sockets have it
	if !ok {
		return errors.ErrUnsupported
	}
	return half.CloseWrite()
}
