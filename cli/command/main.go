package command

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"runtime"
	"strings"
	"syscall"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/internal/processors"
)

// The main goroutine stays on the first thread until Main has decided whether to re-execute the
// program. The brokers of mirrormq cluster rely on Linux's parent-death signal. That setting is per
// thread, and exec keeps only the calling thread's.
func init() { runtime.LockOSThread() }

// Main executes the command line of this process and returns its exit code. A version that
// isn't empty was set by the build.
func Main(version string) int {
	if version != "" {
		broker.BuildVersion = strings.TrimPrefix(version, "v") // Git tags begin with "v".
	}
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "bench") {
		processors.CalmMonitor()
	}
	runtime.UnlockOSThread()
	abortOnCrash()
	return run(untilSignal(), os.Args, os.Stdin, os.Stdout, os.Stderr)
}

// untilSignal returns a context that SIGINT or SIGTERM cancels, with a cause of type signalled. It
// then restores the default handling, so a second signal ends the process at once.
func untilSignal() context.Context {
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

// signalled is the cause of a context that a signal has cancelled. It also matches
// context.Canceled.
type signalled struct{ os.Signal }

func (s signalled) Error() string        { return s.String() + " signal received" }
func (s signalled) Is(target error) bool { return target == context.Canceled }

// terminated reports whether ctx was cancelled by SIGTERM (a supervisor) rather than Ctrl-C (a
// user).
func terminated(ctx context.Context) bool {
	var by signalled
	return errors.As(context.Cause(ctx), &by) && by.Signal == syscall.SIGTERM
}
