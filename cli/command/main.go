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

// The program begins on its first thread, and stays there until Main has seen whether to begin again:
// Linux keeps for each thread whether a process ends with its parent, as the brokers of mirrormq
// cluster do, and a program that begins again has what the thread had that asked for it.
func init() { runtime.LockOSThread() }

// Main executes the command line of this process and returns its exit code. A version that
// isn't empty was set by the build.
func Main(version string) int {
	if version != "" {
		broker.BuildVersion = strings.TrimPrefix(version, "v") // As tags have it.
	}
	if len(os.Args) > 1 && (os.Args[1] == "serve" || os.Args[1] == "bench") {
		processors.CalmMonitor()
	}
	runtime.UnlockOSThread()
	abortOnCrash()
	return run(untilSignal(), os.Args, os.Stdin, os.Stdout, os.Stderr)
}

// untilSignal returns a context that ends, with a signalled as its cause, when a signal asks for a
// clean end. After it signals are as usual again: a second one ends the process at once.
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

// signalled is why a context has ended: who asks for the cause takes it for context.Canceled too.
type signalled struct{ os.Signal }

func (s signalled) Error() string        { return s.String() + " signal received" }
func (s signalled) Is(target error) bool { return target == context.Canceled }

// terminated says whether ctx has ended by SIGTERM: a supervisor's stop, not somebody's Ctrl-C.
func terminated(ctx context.Context) bool {
	var by signalled
	return errors.As(context.Cause(ctx), &by) && by.Signal == syscall.SIGTERM
}
