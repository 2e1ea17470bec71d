package serve

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"runtime"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker"
	"github.com/mirrormq/mirrormq/cli/internal/exit"
	"github.com/mirrormq/mirrormq/cli/internal/ui"
	"github.com/mirrormq/mirrormq/internal/base"
)

const (
	// outputDelay is how long to wait for the remaining output of a broker that has exited.
	outputDelay = time.Second
)

// restartBackoff bounds the delay before a broker that has died is restarted. The delay is reset once
// the broker has run for longer than Max.
var restartBackoff = base.Backoff{Min: time.Second, Max: 30 * time.Second}

// localBroker is one broker of a local cluster. It runs in its own process.
type localBroker struct {
	name, program string
	data          string // its directory
	args          []string
	amqp, http    string   // URLs
	protocols     []string // the addresses for clusterProtocols
	out           *prefixed
	pid           atomic.Int64  // 0 while the broker is not running
	ended         chan struct{} // closed once the broker has exited and will not be restarted
	// stopError is the result of a requested stop. The field localBroker.removed is true if the broker
	// exited because it was removed from the cluster. Read both only after localBroker.ended is closed.
	stopError error
	removed   bool
}

type eventKind uint8

const (
	brokerStarted eventKind = iota + 1
	brokerDied
	// brokerGaveUp is a broker's last event: the broker will not be restarted.
	brokerGaveUp
)

// event reports a change in the state of a broker's process.
type event struct {
	broker *localBroker
	kind   eventKind
	err    error         // for brokerDied: the cause
	again  time.Duration // for brokerDied: the delay before the restart
}

// supervise runs the broker until ctx ends or the broker is removed from the cluster. With
// --restart, supervise restarts a broker that dies. Without that flag, it waits for the user to
// restart the broker and then watches the new process (see localBroker.adopt). The last event is
// always brokerGaveUp.
func (b *localBroker) supervise(ctx context.Context, l *localCluster, events chan<- event) {
	defer func() {
		close(b.ended)
		events <- event{broker: b, kind: brokerGaveUp}
	}()
	wait, run := restartBackoff.Min, b.run
	for {
		began := time.Now()
		err := run(ctx, l.kill, func() { events <- event{broker: b, kind: brokerStarted} })
		if ctx.Err() != nil {
			b.stopError = unlessAsked(err)
			return
		}
		if b.removed = b.wasRemoved(); b.removed {
			return // The broker has already reported its removal.
		}
		if err == nil {
			err = errors.New("it ended by itself")
		}
		if time.Since(began) > restartBackoff.Max {
			wait = restartBackoff.Min
		}
		// If a broker exits before the cluster has ever been ready, the setup is probably wrong. With
		// --restart the broker is still restarted, unless it refused its flags.
		if !l.wasReady.Load() && (!l.restart || isWrongUsage(err)) {
			l.fail(exit.Errorf(exit.Failure, "its output above says why", "%s did not start: %v", b.name, err))
			return
		}
		events <- event{broker: b, kind: brokerDied, err: err, again: wait}
		if !l.restart {
			run = b.adopt
			continue
		}
		if base.Sleep(ctx, wait) != nil {
			return
		}
		wait = restartBackoff.After(wait)
	}
}

// run starts the broker's process and waits for it to exit. The process is stopped as described at
// localBroker.watch.
func (b *localBroker) run(ctx context.Context, kill <-chan struct{}, started func()) error {
	if ctx.Err() != nil {
		return nil
	}
	// The kernel kills a child when the thread that started it exits, so keep this thread until the
	// child is gone.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.Command(b.program, b.args...)
	cmd.Stdout, cmd.Stderr = b.out, b.out
	if variable := envName("log-level")[0]; os.Getenv(variable) == "" {
		cmd.Env = append(os.Environ(), variable+"=warn") // The cluster command reports normal events itself.
	}
	cmd.SysProcAttr = childAttributes()
	cmd.WaitDelay = outputDelay
	if err := cmd.Start(); err != nil {
		return err
	}
	defer b.out.flush()
	return b.watch(ctx, cmd.Process, kill, started, cmd.Wait)
}

// watch calls wait, which blocks until the broker's process exits, and returns the result. When ctx
// ends, watch asks the process to stop. If kill is closed after that, watch kills the process.
func (b *localBroker) watch(ctx context.Context, p *os.Process, kill <-chan struct{}, started func(), wait func() error) error {
	b.pid.Store(int64(p.Pid))
	defer b.pid.Store(0)
	started()
	ended := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-ctx.Done():
			askToStop(p)
		case <-ended:
			return
		}
		select {
		case <-kill:
			_ = p.Kill() // Kill fails if the process has ended.
		case <-ended:
		}
	})
	err := wait()
	close(ended)
	watching.Wait()
	return err
}

// isWrongUsage reports whether a process has refused its flags or its configuration.
func isWrongUsage(err error) bool {
	var ended *exec.ExitError
	return errors.As(err, &ended) && ended.ExitCode() == exit.Usage
}

// wasRemoved reports whether the data directory belongs to a broker that was removed from the
// cluster.
func (b *localBroker) wasRemoved() bool {
	const free = "127.0.0.1:0"
	_, err := broker.Check(broker.Config{Name: b.name, Data: b.data, AMQP: free, HTTP: free, Cluster: map[string]string{b.name: free}})
	return errors.Is(err, broker.ErrRemoved)
}

// isMember returns false once the broker has exited because it was removed from the cluster.
func (b *localBroker) isMember() bool { return !base.IsClosed(b.ended) || !b.removed }

// unlessAsked returns nil if err means that our own stop signal ended the process before it could
// shut down cleanly. For any other cause of the exit, it returns err.
func unlessAsked(err error) error {
	if ended, is := errors.AsType[*exec.ExitError](err); is {
		status, ok := ended.Sys().(syscall.WaitStatus)
		if ended.ExitCode() == exit.Interrupted || (ok && status.Signaled() && status.Signal() == syscall.SIGTERM) {
			return nil
		}
	}
	return err
}

// commandLine returns the shell command that starts the broker.
func (b *localBroker) commandLine() string { return ui.ProgramName() + " " + ui.ShellLine(b.args) }
