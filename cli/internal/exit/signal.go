package exit

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"
)

// UntilSignal returns a context that is cancelled by SIGINT or SIGTERM, with the signal as its cause.
// The first signal restores the default handling, so a second one ends the process at once.
func UntilSignal() context.Context {
	ctx, end := context.WithCancelCause(context.Background())
	received := make(chan os.Signal, 1)
	signal.Notify(received, os.Interrupt, syscall.SIGTERM)
	go func() {
		s := <-received
		signal.Stop(received)
		end(signalled{s})
	}()
	return ctx
}

// signalled is the cause of a context that a signal has cancelled. For errors.Is, it also matches
// context.Canceled.
type signalled struct{ os.Signal }

func (s signalled) Error() string        { return s.String() + " signal received" }
func (s signalled) Is(target error) bool { return target == context.Canceled }

// Terminated reports whether ctx was cancelled by SIGTERM (a supervisor) rather than Ctrl-C (a
// user).
func Terminated(ctx context.Context) bool {
	var by signalled
	return errors.As(context.Cause(ctx), &by) && by.Signal == syscall.SIGTERM
}
