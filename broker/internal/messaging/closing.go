package messaging

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// This file ends a connection, in these steps:
//
//  1. Something starts the end. The client asks for a close (ReleaseInOrder), or its input ends. Or the state leaves
//     Running: for Closing if the broker closes the connection (Fail), for Abandoned if the client hangs up while the
//     reader pauses (leave), and for Ended if the socket is unusable (Abort).
//  2. The reader calls Release, which closes the channels, and gives back what the client holds in the groups.
//  3. The reader may still find publishes in the socket. The client sent these late publishes without knowing that the
//     connection ends. A channel without confirms or transactions may still take them, because the client could not
//     notice their loss: see Channel.TakesLatePublishes.
//  4. After its last read, the reader calls End, which frees the rest.
//
// End calls Release too, so Release may run more than once.

// releaseTimeout bounds how long a closing channel or connection waits for its acks to be stored, for its
// messages to be requeued or dead-lettered, and for its exclusive queues to be deleted.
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
func (c *Connection) Fail(e *amqp.Error) { c.life.Fail(e) }

// GiveUp treats the client of a stalled or broken connection as if it had closed its socket. Unlike
// Abort, GiveUp keeps the publishes and settlements that have arrived. Safe from any goroutine.
func (c *Connection) GiveUp(err error) { c.life.giveUp(err) }

// Abort ends a connection whose socket is unusable: nothing more is sent. Safe from any goroutine.
func (c *Connection) Abort(err error) { c.life.abort(err) }

// HasLeft reports whether the client has closed its socket, as far as is known. Safe from any goroutine.
func (c *Connection) HasLeft() bool { return c.outbox.HasLeft() }

// CountEndIn lets a server count its connections that are ending. The connection adds 1 to the counter once its
// client has left or End has begun. A call with nil subtracts that 1 again. Safe from any goroutine.
func (c *Connection) CountEndIn(ends *atomic.Int64) { c.outbox.CountEndIn(ends) }

// leave handles a client that disconnected before all its input was read. It stops counting the client
// toward connection limits, and calls the protocol's callback "release", which must call Connection.Release.
// The socket may still hold late publishes, which the reader handles once no alarm blocks them. If no channel takes
// late publishes, the connection ends now.
func (c *Connection) leave(release func()) {
	c.life.abandon()
	c.quota.removeConnection()
	release()
	// Release has kept only the channels that take late publishes. If there are any, the reader still has publishes to
	// handle, and may block for them, for example during an alarm. Otherwise it must not block again.
	c.outbox.Released(len(c.channels.all()) > 0)
}

// Release closes all channels, which requeues their unacked messages, and deletes the connection's exclusive queues.
// The reader calls it as soon as the state is no longer Running.
func (c *Connection) Release() {
	c.submitter.flush()
	// A channel that takes late publishes was released by an earlier call.
	channels := slices.DeleteFunc(c.channels.all(), (*Channel).TakesLatePublishes)
	withoutAcks := false
	for _, ch := range channels {
		ch.Await()
		ch.state.Store(channelClosed)
		withoutAcks = withoutAcks || ch.withoutAcks
	}
	if withoutAcks {
		c.awaitWritten()
	}
	requeued := c.releaseChannels(channels)
	c.cpu.releaseDuring(func() {
		// The connection's own context has ended or is about to.
		ctx, cancel := c.service.releaseContext()
		defer cancel()
		select {
		case <-requeued:
		case <-ctx.Done():
			c.log.Warn("unacked messages will be requeued later", "err", context.Cause(ctx))
		}
		c.exclusive.deleteAll(c.asAuthor(ctx), c.service.metadata, &c.clientInfo)
	})
}

// releaseChannels asks the groups to detach the channels' consumers, and to requeue their unacked messages. It forgets
// each channel that takes no late publishes. The result is closed when all groups have answered.
func (c *Connection) releaseChannels(channels []*Channel) <-chan struct{} {
	requeued := make(chan struct{})
	// The extra step, which follows the loop, ends the countdown even if there is no channel.
	wait := base.NewCountdown(len(channels)+1, func() { close(requeued) })
	for _, ch := range channels {
		ch.release(wait.Done)
		ch.Publisher.late = ch.Publisher.mode.Load() == modePlain && c.life.takesLatePublishes()
		if !ch.Publisher.late {
			ch.Forget()
		}
	}
	wait.Done()
	return requeued
}

// ReleaseInOrder is like Release, for a clean close: the client has asked to close its connection. The answer to
// that request promises that the channels' acks are stored, so ReleaseInOrder waits for the acks. It returns true if
// the protocol may send the answer. Otherwise it closes the connection with an error.
func (c *Connection) ReleaseInOrder() (mayAnswer bool) {
	ctx, cancel := c.service.releaseContext()
	defer cancel()
	channels := c.channels.all()
	for _, ch := range channels {
		ch.noteOrderlyClose()
	}
	c.Release()
	c.cpu.releaseDuring(func() { mayAnswer = awaitAllAcks(ctx, channels) })
	if !mayAnswer {
		c.refuseClose(amqp.IDConnectionClose)
	}
	return mayAnswer
}

// awaitAllAcks waits for the acks of the channels, and reports whether all are stored.
func awaitAllAcks(ctx context.Context, channels []*Channel) bool {
	for _, ch := range channels {
		if !ch.awaitAcks(ctx) {
			return false
		}
	}
	return true
}

// awaitWritten waits until the writer has told the groups which deliveries it wrote to the socket. It must precede the
// release of a channel that has used no-ack mode. A client may close right after it reads a no-ack message. If the
// group did not know of that write yet, it would requeue a message that the client already has.
func (c *Connection) awaitWritten() { c.cpu.releaseDuring(c.outbox.AwaitWritten) }

// releaseContext bounds how long a closing channel or connection waits for other brokers. Work
// already started continues after the timeout. Config.CallContext may end the wait before releaseTimeout, for
// example if the broker has long been without a majority.
func (s *Service) releaseContext() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(context.Background(), releaseTimeout)
	ctx, release := s.config.CallContext(ctx)
	return ctx, func() { release(); cancel() }
}

// End frees the connection after the last read. err says why the connection ends; it is nil for a close
// that both sides agreed on.
//
// End calls beforeLastWrites, and then waits until the writer has written the remaining output. So the callback must
// set a deadline if Peer.Write can block.
//
// When End returns, the connection counts toward no limit, and the protocol may write its last bytes straight to the
// socket.
func (c *Connection) End(err error, beforeLastWrites func()) {
	c.cpu.release()
	c.outbox.BeginEnd()
	if err != nil {
		c.outbox.ClientHasLeft()
		c.quota.removeConnection() // The steps below may be slow, so the client stops counting toward the limits now.
		// Thousands of sockets can break at once. Only a limited number of those connections end at a time, so that
		// other clients are still served.
		defer c.service.exit.Enter().Leave()
	}
	c.life.cancelRequests()
	c.Release()
	for _, ch := range c.channels.all() { // These have taken late publishes.
		ch.Forget()
	}
	c.router.Forget()
	c.life.end()
	c.supervisor.stop()
	c.access.StopExpiry()
	c.access.StopWatching()
	beforeLastWrites()
	c.outbox.Drain()
	c.counters.count(&c.tally)
	c.Withdraw()
	c.work.Wait()
	c.announce(false) // Tell the ClientObserver of the connection's end.
	switch err = c.life.causeOr(err); {
	case err == nil, errors.Is(err, io.EOF):
		c.log.Info("connection ended")
	default:
		c.log.Info("connection ended", "err", err)
	}
}

// Withdraw undoes Connect. Call it instead of Start and End if the protocol's handshake fails after all.
func (c *Connection) Withdraw() {
	c.quota.removeConnection()
	c.service.connections.remove(c)
}
