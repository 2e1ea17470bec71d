package messaging

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// State is the state of a connection.
type State = uint32

// The states of a connection. In the states Closing and Abandoned, only late publishes are accepted: see
// Channel.TakesLatePublishes.
const (
	Running   State = iota
	Closing         // the broker has told the client that it closes the connection
	Abandoned       // the client has closed its socket before all its input was read
	Ended           // nothing more is read or queued for the client
)

// lifecycle holds a connection's state, and has all ways to leave the state Running. Its own fields are atomic, so its
// methods are safe from any goroutine. They free nothing: the reader does that once it sees the state (closing.go).
//
//	method             typical cause           new state   late publishes   auto-delete queues
//	Fail               an error                Closing     dropped          deleted, unless the error is internal
//	closeForOperator   an operator's command   Closing     taken            deleted
//	forceClosed        shutdown, partition     Closing     taken            wait
//	abandon            the client has left     Abandoned   taken            deleted
//	abort              an unusable socket      Ended       dropped          deleted
//
// Late publishes were sent before the client knew of the end: see Channel.TakesLatePublishes. The last column is about
// the auto-delete queues on disk that lose their last consumer with the connection. "Wait" means that such a queue
// waits for a new consumer, because the client may come back. The flags forced and sentAway record these two choices.
//
// noticeHangup and giveUp change no state. They only record in the outbox that the client has left. The reader finds
// that in Connection.Pause, and calls abandon unless the protocol first handles the remaining input.
type lifecycle struct {
	peer    Peer
	outbox  *output
	log     *slog.Logger
	flushed *base.Signal // notified at the end, so that a relocation stops waiting for this connection

	state          atomic.Uint32
	forced         atomic.Bool            // the broker closed the connection, and the client is not at fault
	sentAway       atomic.Bool            // the broker stops, drains or fails, so the client's consumers don't leave by choice
	cause          atomic.Pointer[string] // why the connection ends
	cancelRequests context.CancelFunc     // set once, by start
}

// start returns the context for the client's requests, which ends when the client leaves.
func (l *lifecycle) start(ctx context.Context) context.Context {
	ctx, l.cancelRequests = context.WithCancel(ctx)
	return ctx
}

func (l *lifecycle) now() State { return l.state.Load() }

func (l *lifecycle) isRunning() bool { return l.state.Load() == Running }

// takesLatePublishes reports whether the client may have published without knowing that the connection ends.
func (l *lifecycle) takesLatePublishes() bool { return l.forced.Load() || l.now() == Abandoned }

// Fail changes the state from Running to Closing, tells the client why, and wakes the reader.
func (l *lifecycle) Fail(e *amqp.Error) {
	// An internal error is the broker's fault, so the client's consumers don't leave by choice.
	if e.Code == amqp.CodeInternalError {
		l.sentAway.Store(true)
	}
	markClosing := func() bool { return l.state.CompareAndSwap(Running, Closing) }
	failed := l.outbox.SendClose(markClosing, func(dst []byte) []byte { return l.peer.AppendClose(dst, e) })
	if failed {
		l.log.Info("connection closed", "code", e.Code, "text", e.Text)
		l.peer.Interrupt()
	}
}

// forceClosed closes a connection whose client is not at fault. Publishes without confirms are
// still accepted until the client notices the close.
func (l *lifecycle) forceClosed(e *amqp.Error) {
	l.sentAway.Store(true)
	l.closeForOperator(e)
}

// closeForOperator is like forceClosed. But as in RabbitMQ, the client's consumers count as having left by choice.
func (l *lifecycle) closeForOperator(e *amqp.Error) {
	l.forced.Store(true)
	l.Fail(e)
}

// noticeHangup reports whether the client has closed its socket. If so, it ends all waits on the client's behalf.
func (l *lifecycle) noticeHangup() bool {
	if !l.peer.HasHungUp() {
		return false
	}
	l.outbox.ClientHasLeft()
	l.cancelRequests()
	return true
}

// giveUp treats the client as if it had closed its socket. The input that has arrived is still handled.
func (l *lifecycle) giveUp(err error) {
	l.setCause(err)
	l.outbox.ClientHasLeft()
	l.cancelRequests()
	l.outbox.End()
	l.peer.HangUp()
}

// abort ends the connection at once: nothing more is read or sent.
func (l *lifecycle) abort(err error) {
	l.setCause(err)
	l.end()
	l.outbox.Kill()
	l.peer.Close()
}

// abandon changes the state from Running to Abandoned, and ends the output. In any other state it does nothing.
func (l *lifecycle) abandon() {
	if l.state.CompareAndSwap(Running, Abandoned) {
		l.log.Info("client has left before all its frames were read", "err", l.causeOr(io.EOF))
		l.outbox.End()
	}
}

// end changes any state to Ended. Connection.End calls it after the last read, however the connection has ended.
func (l *lifecycle) end() {
	l.state.Store(Ended)
	l.flushed.Notify()
}

// setCause records why the connection ends. Only the first cause is kept.
func (l *lifecycle) setCause(err error) {
	text := err.Error()
	l.cause.CompareAndSwap(nil, &text)
}

// causeOr returns the recorded cause, or err if there is none.
func (l *lifecycle) causeOr(err error) error {
	if cause := l.cause.Load(); cause != nil {
		return errors.New(*cause)
	}
	return err
}
