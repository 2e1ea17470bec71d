package command

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/broker"
)

const (
	// A broker that dies is started again after restartMin, each time later when
	// it did not live longer than that, up to restartMax.
	restartMin = time.Second
	restartMax = 30 * time.Second
	// outputDelay is how long the output of a broker that has ended is waited for.
	outputDelay = time.Second
)

// localBroker is one broker of a local cluster, a process of its own.
type localBroker struct {
	name, program string
	data          string // its directory
	args          []string
	amqp, http    string // URLs
	out           *prefixed
	pid           atomic.Int64  // 0 while it does not run
	ended         chan struct{} // closed when it is not started any more
	// stopError is how it ended when it was asked to, and removed says that it ended since it was removed
	// from the cluster; read after ended.
	stopError error
	removed   bool
}

type eventKind uint8

const (
	brokerStarted eventKind = iota + 1
	brokerDied
	// brokerGaveUp: it is not started any more. The last event of a broker.
	brokerGaveUp
)

// event is what becomes of a broker.
type event struct {
	broker *localBroker
	kind   eventKind
	err    error         // of brokerDied
	again  time.Duration // of brokerDied: until it is started again
}

// supervise runs the broker until ctx ends, or until it is removed from the cluster. After its death it
// is started again or, without --restart, adopted when it comes back. It ends with brokerGaveUp.
func (b *localBroker) supervise(ctx context.Context, l *localCluster, events chan<- event) {
	defer func() {
		close(b.ended)
		events <- event{broker: b, kind: brokerGaveUp}
	}()
	wait, run := restartMin, b.run
	for {
		began := time.Now()
		err := run(ctx, l.kill, func() { events <- event{broker: b, kind: brokerStarted} })
		if ctx.Err() != nil {
			b.stopError = unlessAsked(err)
			return
		}
		if b.removed = b.wasRemoved(); b.removed {
			return // It has said so.
		}
		if err == nil {
			err = errors.New("it ended by itself")
		}
		if time.Since(began) > restartMax {
			wait = restartMin
		}
		// Before all were ready once, a death is a mistake in the setup. --restart tries again, but not wrong flags.
		if !l.wasReady.Load() && (!l.restart || isWrongUsage(err)) {
			l.fail(fail(exitFailure, "its output above says why", "%s did not start: %v", b.name, err))
			return
		}
		events <- event{broker: b, kind: brokerDied, err: err, again: wait}
		if !l.restart {
			run = b.adopt
			continue
		}
		timer := time.NewTimer(wait)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return
		}
		wait = min(2*wait, restartMax)
	}
}

// run runs the broker's process once: until it ends, or ctx does and it stops,
// or kill is closed after that.
func (b *localBroker) run(ctx context.Context, kill <-chan struct{}, started func()) error {
	if ctx.Err() != nil {
		return nil
	}
	// The kernel ends a child with the thread that started it: this one stays
	// until the child is gone.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd := exec.Command(b.program, b.args...)
	cmd.Stdout, cmd.Stderr = b.out, b.out
	if variable := envName("log-level")[0]; os.Getenv(variable) == "" {
		cmd.Env = append(os.Environ(), variable+"=warn") // What goes well is told by the cluster.
	}
	cmd.SysProcAttr = childAttributes()
	cmd.WaitDelay = outputDelay
	if err := cmd.Start(); err != nil {
		return err
	}
	defer b.out.flush()
	return b.watch(ctx, cmd.Process, kill, started, cmd.Wait)
}

// watch returns the result of wait, which waits for the end of the broker's process. It stops the
// process when ctx ends, and kills it when kill is closed after that.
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
			_ = p.Kill() // Fails if it has ended.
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
	var exit *exec.ExitError
	return errors.As(err, &exit) && exit.ExitCode() == exitUsage
}

// wasRemoved reports whether the directory is that of a broker which was removed from the cluster.
func (b *localBroker) wasRemoved() bool {
	const free = "127.0.0.1:0"
	_, err := broker.Check(broker.Config{Name: b.name, Data: b.data, AMQP: free, HTTP: free, Cluster: map[string]string{b.name: free}})
	return errors.Is(err, broker.ErrRemoved)
}

// isMember is false from when the broker has ended since it was removed.
func (b *localBroker) isMember() bool { return !isDone(b.ended) || !b.removed }

// unlessAsked is err unless it only says that the process ended because we asked
// it to, before it could do so in its own way.
func unlessAsked(err error) error {
	var exit *exec.ExitError
	if errors.As(err, &exit) {
		status, ok := exit.Sys().(syscall.WaitStatus)
		if exit.ExitCode() == exitInterrupted || ok && status.Signaled() && status.Signal() == syscall.SIGTERM {
			return nil
		}
	}
	return err
}

// commandLine is what a person types to start the broker.
func (b *localBroker) commandLine() string {
	words := []string{programName()}
	for _, arg := range b.args {
		words = append(words, shellWord(arg))
	}
	return strings.Join(words, " ")
}

// programName is how this program was called, if that is shorter than its path.
func programName() string {
	if strings.HasPrefix(os.Args[0], "./") {
		return os.Args[0]
	}
	return "mirrormq"
}

// asTyped has the commands in a text for people begin as this program was called: who has just
// built it types ./mirrormq. A path that ends in the name is none.
func asTyped(text string) string {
	return ownName.ReplaceAllStringFunc(text, func(found string) string {
		return strings.TrimSuffix(found, "mirrormq ") + programName() + " "
	})
}

var ownName = regexp.MustCompile(`(^|[\s` + "`" + `'"(])mirrormq `)
