package amqpserver

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/raftgroup"
	"github.com/mirrormq/mirrormq/internal/amqp"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// closeTimeout is how long a client has to answer connection.close, to take what is
	// left to be written, and to close its socket in the end.
	closeTimeout = 5 * time.Second
	// releaseTimeout bounds how long the end of a channel or connection waits for its messages to be
	// requeued, and for its exclusive queues to be deleted.
	releaseTimeout = 10 * time.Second
)

// report acts on a method's error: it closes the channel or the connection. ch is nil
// where there is none. Safe from any goroutine that owns ch.
func (c *connection) report(ch *channel, id amqp.MethodID, err error) {
	var e *amqp.Error
	if errors.Is(err, context.Canceled) && c.outbox.hasLeft() {
		return // Nobody waits for the answer any more.
	}
	if !errors.As(err, &e) {
		level := slog.LevelError
		if errors.Is(err, context.Canceled) || errors.Is(err, raftgroup.ErrStopping) {
			level = slog.LevelDebug // The client has left, or has to.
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

// fail sends connection.close. The reader then frees what the client held, and discards what
// it sends until it answers, for closeTimeout at most. Safe from any goroutine.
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
		c.socket.SetReadDeadline(time.Now()) // It wakes the reader.
	}
}

// releaseClosing frees what the client held as soon as the connection is to end, and not only
// when the client answers connection.close.
func (c *connection) releaseClosing() {
	if c.state.Load() != connRunning && c.released.IsZero() {
		c.releaseAll()
		c.released = time.Now()
		c.awaitCloseOk()
	}
}

// awaitCloseOk bounds how long the reader waits for the client's answer, if one is to come.
func (c *connection) awaitCloseOk() {
	deadline := time.Time{}
	if c.state.Load() != connLeft {
		deadline = c.released.Add(closeTimeout)
	}
	c.socket.SetReadDeadline(deadline)
}

// forceClosed closes the connection for no fault of its client: what that goes on to publish
// without confirms is taken until it has noticed. Safe from any goroutine.
func (c *connection) forceClosed(e *amqp.Error) {
	c.forced.Store(true)
	c.fail(e)
}

// discard handles a frame after connection.close was sent, or after the client has left. It
// returns true for the last one, and an error if the client should have noticed.
func (c *connection) discard(f amqp.Frame) (last bool, err error) {
	if c.evicted.Load() {
		return false, errEvicted
	}
	if f.Channel != 0 {
		closing := c.state.Load() == connClosing
		c.leftovers.take(f, closing)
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

// look is called every watchInterval while the connection waits for this broker. n counts the
// calls of one wait, from 0 on.
func (c *connection) look(n int) {
	if hungUp(c.socket) {
		c.outbox.clientHasLeft()
		c.cancelMethods()
		return
	}
	if n%heartbeatLooks == 0 {
		// A socket that was closed with something left to send answers with a reset.
		c.outbox.sendHeartbeat()
	}
	c.server.closeQuietHolders()
}

// giveUp treats a client that isn't read as if it had closed its socket. Unlike abort it keeps
// the publishes that have arrived. Safe from any goroutine.
func (c *connection) giveUp(err error) {
	c.setCause(err)
	c.outbox.clientHasLeft()
	c.cancelMethods()
	c.outbox.end()
	hangUp(c.socket)
}

// leave frees what the client held, and its place within the limits on connections: it has left
// while it wasn't read. Its leftovers are taken as soon as publishers go on. Without any, the
// connection ends now.
func (c *connection) leave() {
	if c.state.CompareAndSwap(connRunning, connLeft) {
		c.log.Info("client has left while it was not read", "err", c.causeOr(io.EOF))
		c.outbox.end()
	}
	c.server.config.Sockets.Abandon(c.socket, c.evict)
	c.discount()
	c.releaseClosing()
	c.outbox.released(len(c.leftovers.channels) > 0)
}

// evict ends a connection whose client has left, and drops its leftovers: a new client needs its
// socket's place. Safe from any goroutine.
func (c *connection) evict() {
	c.log.Warn("no room for more sockets: the unread publishes of a client that has left are dropped")
	c.evicted.Store(true)
	hangUp(c.socket) // Else closing a TLS socket may wait for the client.
	c.abort(errEvicted)
}

// setCause records why the connection ends. The first cause stays.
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

// abort ends a connection whose socket is of no use: nothing more is sent. Safe from any
// goroutine.
func (c *connection) abort(err error) {
	c.setCause(err)
	c.state.Store(connEnded)
	c.outbox.kill()
	c.socket.Close()
}

// releaseAll closes all channels, which requeues their unacked messages, and deletes the
// connection's exclusive queues. It waits for that as long as releaseContext lets it.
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
		c.leftovers.keep(ch)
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
			c.log.Warn("queues will take messages back later", "err", context.Cause(ctx))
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

// awaitWritten waits until the groups know what was written, if messages without acks may be among that. What they don't
// know is requeued when its channel closes, and the client may have it: it closes as soon as it has read a message.
func (c *connection) awaitWritten(withoutAcks bool) {
	if withoutAcks {
		c.slot.ReleaseDuring(c.outbox.awaitWritten)
	}
}

// releaseContext bounds how long the end of a channel or a connection waits for other brokers.
// What it has begun goes on.
func (s *Server) releaseContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	ctx, release := s.config.CallContext(ctx)
	return ctx, func() { release(); cancel() }
}

// end frees everything, once nothing more is read. err is why the connection ends, nil
// for a close that both sides agreed on.
func (c *connection) end(err error) {
	c.releaseAll()
	for _, ch := range c.leftovers.channels {
		c.leftovers.drop(ch)
	}
	c.routes.forget(c)
	c.state.Store(connEnded)
	c.heartbeat.stop()
	c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	c.outbox.end()
	<-c.writerDone
	c.outbox.kill()
	c.tally.showNow(c)
	// Before close-ok: the client may open its next connection at once, for which the
	// connection limit must have room.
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

// leaveSocket sends close-ok, if the client waits for it, and leaves it to the client to
// close the socket. With an err the socket is closed at once.
func (c *connection) leaveSocket(err error) {
	if err == nil && c.closeAsked {
		err = c.writeMethod(&amqp.ConnectionCloseOk{})
	} else if err == nil {
		// The client has answered connection.close. It may wait for the end of the stream
		// now, and may have sent more behind its answer.
		err = closeWrite(c.socket)
	}
	if err != nil {
		c.socket.Close()
		return
	}
	c.server.closingSockets.add(c.socket)
}

// closeWrite ends the stream to the client, and not the one from it.
func closeWrite(socket net.Conn) error {
	half, ok := socket.(interface{ CloseWrite() error }) // TCP's, and TLS's
	if !ok {
		return errors.ErrUnsupported
	}
	return half.CloseWrite()
}
