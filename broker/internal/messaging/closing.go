package messaging

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// releaseTimeout bounds how long a closing channel or connection waits for its messages to be
// requeued or dead-lettered, and for its exclusive queues to be deleted.
const releaseTimeout = 10 * time.Second

// Explain returns what to tell the client about the error of the named request, or nil if the client no
// longer waits for an answer. It logs errors that are not the client's fault. Safe from any goroutine.
func (c *Connection) Explain(request string, err error) *amqp.Error {
	var e *amqp.Error
	if errors.Is(err, context.Canceled) && c.HasLeft() {
		return nil
	}
	if errors.As(err, &e) {
		return e
	}
	level := slog.LevelError
	if errors.Is(err, context.Canceled) || errors.Is(err, raftgroup.ErrStopping) {
		level = slog.LevelDebug // The client has left, or is being disconnected.
	}
	c.log.Log(context.Background(), level, "method failed", "method", request, "err", err)
	return amqp.InternalError("%v", err)
}

// Fail changes the state to Closing, tells the client with Peer.AppendClose, and interrupts the reader.
// Safe from any goroutine.
func (c *Connection) Fail(e *amqp.Error) {
	c.outbox.mu.Lock()
	failed := c.state.CompareAndSwap(Running, Closing)
	if failed {
		c.outbox.put(func(dst []byte) []byte { return c.peer.AppendClose(dst, e) })
	}
	c.outbox.mu.closing = true
	c.outbox.room.Broadcast()
	c.outbox.mu.Unlock()
	if failed {
		c.log.Info("connection closed", "code", e.Code, "text", e.Text)
		c.peer.Interrupt()
	}
}

// forceClosed closes a connection whose client is not at fault. Publishes without confirms are
// still accepted until the client notices the close. Safe from any goroutine.
func (c *Connection) forceClosed(e *amqp.Error) {
	c.forced.Store(true)
	c.Fail(e)
}

// checkHangup checks whether the client has hung up. It is called every watchInterval while the connection
// is stalled. The argument n counts the calls during one stall, starting at 0.
func (c *Connection) checkHangup(n int) {
	if c.peer.HasHungUp() {
		c.outbox.clientHasLeft()
		c.cancelRequests()
		return
	}
	if n%checksPerHeartbeat == 0 {
		// If the client closed its socket with unsent data, this write provokes a TCP reset.
		c.SendHeartbeat()
	}
	c.service.closeQuietHolders()
}

// GiveUp treats the client of a stalled or broken connection as if it had closed its socket. Unlike
// Abort, GiveUp keeps the publishes and settlements that have arrived. Safe from any goroutine.
func (c *Connection) GiveUp(err error) {
	c.setCause(err)
	c.outbox.clientHasLeft()
	c.cancelRequests()
	c.outbox.end()
	c.peer.HangUp()
}

// Abort ends a connection whose socket is unusable: nothing more is sent. Safe from any goroutine.
func (c *Connection) Abort(err error) {
	c.setCause(err)
	c.state.Store(Ended)
	c.outbox.kill()
	c.peer.Close()
}

// leave handles a client that disconnected before all its input was read. It stops counting the client
// toward connection limits, and calls release. Publishes that are still in the socket are processed once
// publishers are unblocked. If no channel can have such publishes, the connection ends now.
func (c *Connection) leave(release func()) {
	if c.state.CompareAndSwap(Running, Abandoned) {
		c.log.Info("client has left before all its frames were read", "err", c.causeOr(io.EOF))
		c.outbox.end()
	}
	c.uncount()
	release()
	c.outbox.released(len(c.allChannels()) > 0)
}

// setCause records why the connection ends. Only the first cause is kept.
func (c *Connection) setCause(err error) {
	text := err.Error()
	c.cause.CompareAndSwap(nil, &text)
}

// causeOr returns the recorded cause, or err if there is none.
func (c *Connection) causeOr(err error) error {
	if cause := c.cause.Load(); cause != nil {
		return errors.New(*cause)
	}
	return err
}

// Release closes all channels, which requeues their unacked messages, and deletes the connection's
// exclusive queues. It waits for both, for at most releaseTimeout. The reader calls it as soon as the
// state is no longer Running. It forgets all channels except those that take late publishes.
func (c *Connection) Release() {
	c.flush()
	channels := slices.DeleteFunc(c.allChannels(), (*Channel).TakesLatePublishes)
	done := make(chan struct{})
	wait := base.NewCountdown(len(channels)+1, func() { close(done) })
	withoutAcks := false
	for _, ch := range channels {
		ch.Await()
		ch.state.Store(channelClosed)
		withoutAcks = withoutAcks || ch.withoutAcks
	}
	c.awaitWritten(withoutAcks)
	for _, ch := range channels {
		ch.release(wait.Done)
		if ch.late = ch.mode.Load() == modePlain && (c.forced.Load() || c.State() == Abandoned); !ch.late {
			ch.Forget()
		}
	}
	wait.Done()
	c.slot.ReleaseDuring(func() {
		// The connection's own context has ended or is about to.
		ctx, cancel := c.service.releaseContext()
		defer cancel()
		select {
		case <-done:
		case <-ctx.Done():
			c.log.Warn("unacked messages will be requeued later", "err", context.Cause(ctx))
		}
		if !c.exclusive.Swap(false) {
			return
		}
		c.dropsQueues.Store(true)
		if err := c.service.metadata.DeleteOwned(ctx, c.id); err != nil {
			c.log.Warn("exclusive queues will be deleted later", "err", context.Cause(ctx))
		}
	})
}

// awaitWritten waits until the writer has told the groups which deliveries it wrote to the socket.
// The wait is needed only if a channel has used no-ack mode. A client may close right after it
// reads a no-ack message. If the group did not know of that write yet, it would requeue a message
// that the client already has.
func (c *Connection) awaitWritten(withoutAcks bool) {
	if withoutAcks {
		c.slot.ReleaseDuring(c.outbox.awaitWritten)
	}
}

// releaseContext bounds how long a closing channel or connection waits for other brokers. Work
// already started continues after the timeout.
func (s *Service) releaseContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	ctx, release := s.config.CallContext(ctx)
	return ctx, func() { release(); cancel() }
}

// End frees the connection after the last read. err says why the connection ends; it is nil for a close
// that both sides agreed on. End releases the client's resources, calls the callback, and waits for the
// remaining output. So the callback must set a deadline if Peer.Write can block.
//
// When End returns, the connection counts toward no limit, and the protocol may write its last words.
func (c *Connection) End(err error, beforeLastWrites func()) {
	c.slot.End()
	if err != nil {
		c.outbox.clientHasLeft()
		c.uncount() // Do this first: releasing the client's resources may be slow.
		defer c.service.exit.Enter().Leave()
	}
	c.cancelRequests()
	c.Release()
	for _, ch := range c.allChannels() {
		ch.Forget()
	}
	c.routes.forget(c)
	c.state.Store(Ended)
	c.timeouts.Stop()
	c.stopExpiry()
	beforeLastWrites()
	c.outbox.end()
	c.writing.Wait()
	c.outbox.kill()
	c.tally.flush(c)
	c.Withdraw()
	c.work.Wait()
	switch err = c.causeOr(err); {
	case err == nil, errors.Is(err, io.EOF):
		c.log.Info("connection ended")
	default:
		c.log.Info("connection ended", "err", err)
	}
}
