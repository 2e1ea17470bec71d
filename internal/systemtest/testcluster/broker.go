package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os/exec"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/systemtest"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

const (
	// poll is the pause between two attempts to inject a fault.
	poll = 5 * time.Millisecond
	// answerTime limits a GET request.
	answerTime = time.Second
)

// Broker is one broker of a cluster: its addresses, its files and, while it runs, its process.
type Broker struct {
	Name string
	// AMQP, HTTP and Backbone are the broker's addresses, which stay the same across restarts.
	AMQP, HTTP, Backbone string
	MQTT                 string // empty without Config.MQTT
	Stream               string // empty without Config.Stream
	STOMP                string // empty without Config.STOMP
	// Data is the broker's data directory. Output is the file that collects the broker's output.
	Data, Output string

	index    int
	binary   string
	args     []string
	byLoad   bool // Config.ByLoad
	user     string
	password string
	timeline *Timeline
	// problem reports an unexpected exit.
	problem func(format string, args ...any)

	mu struct {
		sync.Mutex
		process *process
		host    Host
	}
}

// process is one run of a broker.
type process struct {
	*launch.Process
	expected atomic.Bool // set before an intended exit
	paused   atomic.Bool
	judged   chan struct{} // closed when the process has exited, and an unexpected exit is reported
}

// URL returns the broker's AMQP URL.
func (b *Broker) URL() string { return "amqp://" + b.user + ":" + b.password + "@" + b.AMQP + "/" }

// Upgrade sets the binary for the next Launch.
func (b *Broker) Upgrade(binary string) { b.binary = binary }

// serve returns the broker's command line, with further arguments.
func (b *Broker) serve(args ...string) []string {
	return append([]string{"serve", "--name", b.Name, "--data", b.Data, "--amqp", b.AMQP, "--http", b.HTTP}, args...)
}

// Launch starts the process. It does not wait until the broker serves clients.
func (b *Broker) Launch() error { return b.launch(false) }

func (b *Broker) launch(mayExit bool) error {
	words := slices.Concat(b.host().Enter, []string{b.binary}, launch.Override(b.args...))
	command := exec.Command(words[0], words[1:]...)
	command.SysProcAttr = attributes()
	if !b.byLoad {
		command.Env = append(command.Environ(), systemtest.EvenPlacement)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if p := b.mu.process; p != nil && p.State() == nil {
		return fmt.Errorf("testcluster: %s is already running", b.Name)
	}
	started, err := launch.Run(command, b.Output)
	if err != nil {
		return err
	}
	b.timeline.Note("%s starts at %s, pid %d", b.Name, time.Now().Format("15:04:05.000"), started.PID())
	p := &process{Process: started, judged: make(chan struct{})}
	p.expected.Store(mayExit)
	b.mu.process = p
	go func() {
		defer close(p.judged)
		<-p.Done()
		if !p.expected.Load() {
			b.timeline.Note("%s exited unexpectedly: %v", b.Name, p.State())
			b.problem("%s exited unexpectedly: %v\n%s", b.Name, p.State(), p.Tail(8192))
		}
	}()
	return nil
}

// process returns the broker's newest process, or nil if the broker never started.
func (b *Broker) process() *process {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.mu.process
}

// answers reports whether the process is running and is not paused.
func (b *Broker) answers() bool {
	p := b.process()
	return p != nil && p.State() == nil && !p.paused.Load()
}

// AwaitReady returns when the broker serves clients.
func (b *Broker) AwaitReady(ctx context.Context) error {
	var answer error
	err := wait.Poll(ctx, func() error {
		answer = b.get(ctx, "/readyz", nil)
		if !b.answers() {
			answer = errors.New("it is not running")
			return nil
		}
		return answer
	})
	if err = cmp.Or(err, answer); err != nil {
		return fmt.Errorf("testcluster: %s is not ready: %w\n%s", b.Name, err, b.Tail(4096))
	}
	b.timeline.Note("%s is ready", b.Name)
	return nil
}

// expectEnd allows the process to exit by itself, unless it has exited already. The returned channel is
// closed once it has exited. REQUIRES: the broker was launched.
func (b *Broker) expectEnd() <-chan struct{} {
	p := b.process()
	if p.State() == nil {
		p.expected.Store(true)
	}
	return p.judged
}

// kill ends the process with SIGKILL and waits until it is gone.
func (b *Broker) kill() {
	if p := b.process(); p != nil {
		ended := b.expectEnd()
		p.Kill()
		<-ended
	}
}

// terminate sends SIGTERM and waits for the process to exit. If ctx ends first, it kills the process.
func (b *Broker) terminate(ctx context.Context) error {
	p := b.process()
	if p.State() != nil {
		return nil
	}
	b.expectEnd()
	if err := p.Stop(ctx); err != nil || !p.State().Success() {
		return errors.Join(err, fmt.Errorf("testcluster: %s stopped with %v, want exit status 0:\n%s", b.Name, p.State(), b.Tail(4096)))
	}
	return nil
}

// pause(true) sends SIGSTOP and waits until the process has stopped. pause(false) sends SIGCONT.
func (b *Broker) pause(paused bool) error {
	p := b.process()
	p.paused.Store(paused)
	if !paused {
		return p.Signal(resumeSignal)
	}
	if err := p.Signal(pauseSignal); err != nil {
		return err
	}
	return awaitStop(p.PID())
}

// api returns a client of the broker's HTTP API.
func (b *Broker) api() systemtest.API {
	return systemtest.API{URL: "http://" + b.HTTP, User: b.user, Password: b.password, Dial: b.dial}
}

// get decodes the JSON at a path of the HTTP API. It gives up soon, so that a poll can ask another broker.
func (b *Broker) get(ctx context.Context, path string, out any) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	return b.api().Get(ctx, path, out)
}

// post sends the given value as JSON to the broker's HTTP API.
func (b *Broker) post(ctx context.Context, path string, body any) error {
	return b.api().Call(ctx, http.MethodPost, path, body, nil)
}

// Tail returns the last n bytes of the broker's output.
func (b *Broker) Tail(n int64) string {
	if p := b.process(); p != nil {
		return p.Tail(n)
	}
	return ""
}
