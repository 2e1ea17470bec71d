package testcluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
)

// poll is the polling interval.
const poll = 5 * time.Millisecond

// Broker is one broker of a cluster: its addresses, its files and, while it runs, its process.
type Broker struct {
	Name string
	// AMQP, HTTP and Backbone are the broker's addresses, which stay the same across restarts.
	AMQP, HTTP, Backbone string
	// Data is the broker's data directory. Output is the file that collects the broker's output.
	Data, Output string

	index    int
	binary   string
	args     []string
	user     string
	password string
	timeline *Timeline
	// unexpected is a callback that runs if the process exits unexpectedly.
	unexpected func(*Broker, error)

	mu struct {
		sync.Mutex
		process *process
		host    Host
	}
}

// process is one run of a broker.
type process struct {
	command  *exec.Cmd
	done     chan struct{} // closed when the process has been reaped
	expected chan struct{} // closed before an intended exit
	once     sync.Once
	paused   bool // Guarded by the broker's mu.
}

func (p *process) expect() { p.once.Do(func() { close(p.expected) }) }

// URL returns the broker's AMQP URL.
func (b *Broker) URL() string { return "amqp://" + b.user + ":" + b.password + "@" + b.AMQP + "/" }

// Upgrade sets the binary for the next Launch.
func (b *Broker) Upgrade(binary string) { b.binary = binary }

// Launch starts the process. It does not wait until the broker serves clients.
func (b *Broker) Launch() error {
	output, err := os.OpenFile(b.Output, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	defer output.Close() // The process has a descriptor of its own.
	fmt.Fprintf(output, "--- %9.3f start\n", b.timeline.now().Seconds())
	command := append(append(slices.Clone(b.host().Enter), b.binary), b.args...)
	p := &process{command: exec.Command(command[0], command[1:]...), done: make(chan struct{}), expected: make(chan struct{})}
	p.command.Stdout, p.command.Stderr = output, output
	p.command.SysProcAttr = attributes()
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.alive() != nil {
		return fmt.Errorf("testcluster: %s is already running", b.Name)
	}
	if err := p.command.Start(); err != nil {
		return err
	}
	b.timeline.Note("%s starts, pid %d", b.Name, p.command.Process.Pid)
	b.mu.process = p
	go b.reap(p)
	return nil
}

func (b *Broker) reap(p *process) {
	err := p.command.Wait()
	select {
	case <-p.expected:
	default:
		b.timeline.Note("%s exited unexpectedly: %v", b.Name, err)
		b.unexpected(b, err)
	}
	close(p.done)
}

// alive returns the process while it runs, else nil. REQUIRES: mu held.
func (b *Broker) alive() *process {
	if p := b.mu.process; p != nil {
		select {
		case <-p.done:
		default:
			return p
		}
	}
	return nil
}

// answers reports whether the process is running and is not paused.
func (b *Broker) answers() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.alive()
	return p != nil && !p.paused
}

// AwaitReady returns when the broker serves clients.
func (b *Broker) AwaitReady(ctx context.Context) error {
	for {
		if err := b.get(ctx, "/readyz", nil); err == nil {
			b.timeline.Note("%s is ready", b.Name)
			return nil
		}
		if !b.answers() {
			return fmt.Errorf("testcluster: %s is not running:\n%s", b.Name, b.Tail(4096))
		}
		if err := base.Sleep(ctx, poll); err != nil {
			return fmt.Errorf("testcluster: %s is not ready: %w\n%s", b.Name, err, b.Tail(4096))
		}
	}
}

// expectEnd allows the process to exit by itself. The returned channel is closed once it has exited.
func (b *Broker) expectEnd() <-chan struct{} {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.alive()
	if p == nil {
		ended := make(chan struct{})
		close(ended)
		return ended
	}
	p.expect()
	return p.done
}

// kill ends the process with SIGKILL and waits until it is gone.
func (b *Broker) kill() {
	b.mu.Lock()
	p := b.alive()
	b.mu.Unlock()
	if p == nil {
		return
	}
	p.expect()
	_ = p.command.Process.Kill() // Fails only if the process has already exited.
	<-p.done
}

// terminate sends SIGTERM and waits for the process to exit. If ctx ends first, it kills the
// process.
func (b *Broker) terminate(ctx context.Context) error {
	b.mu.Lock()
	p := b.alive()
	b.mu.Unlock()
	if p == nil {
		return nil
	}
	p.expect()
	if err := p.command.Process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-p.done:
		if code := p.command.ProcessState.ExitCode(); code != 0 {
			return fmt.Errorf("testcluster: %s stopped with exit status %d:\n%s", b.Name, code, b.Tail(4096))
		}
		return nil
	case <-ctx.Done():
		b.kill()
		return fmt.Errorf("testcluster: %s did not stop: %w\n%s", b.Name, ctx.Err(), b.Tail(4096))
	}
}

// pause(true) sends SIGSTOP and waits until the process has stopped. pause(false) sends SIGCONT.
func (b *Broker) pause(paused bool) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.alive()
	if p == nil {
		return fmt.Errorf("testcluster: %s is not running", b.Name)
	}
	p.paused = paused
	if paused {
		if err := p.command.Process.Signal(pauseSignal); err != nil {
			return err
		}
		return awaitStop(p.command.Process.Pid)
	}
	return p.command.Process.Signal(resumeSignal)
}

// get sends a GET request to the broker's HTTP API. If the callback is not nil, it is called with the
// response body.
func (b *Broker) get(ctx context.Context, path string, into func(io.Reader) error) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return b.ask(ctx, http.MethodGet, path, nil, into)
}

// post sends the given value as JSON to the broker's HTTP API.
func (b *Broker) post(ctx context.Context, path string, body any) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	return b.ask(ctx, http.MethodPost, path, bytes.NewReader(encoded), nil)
}

// ask sends a request to the broker's HTTP API.
func (b *Broker) ask(ctx context.Context, method, path string, body io.Reader, into func(io.Reader) error) error {
	request, err := http.NewRequestWithContext(ctx, method, "http://"+b.HTTP+path, body)
	if err != nil {
		return err
	}
	request.Close = true // A poll must not leave a connection behind.
	request.SetBasicAuth(b.user, b.password)
	client := http.Client{Transport: &http.Transport{DialContext: b.dial}}
	response, err := client.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode >= http.StatusMultipleChoices {
		return fmt.Errorf("%s %s of %s: %s", method, path, b.Name, response.Status)
	}
	if into == nil {
		_, err = io.Copy(io.Discard, response.Body)
		return err
	}
	return into(response.Body)
}

// Tail returns the last n bytes of the broker's output.
func (b *Broker) Tail(n int64) string {
	f, err := os.Open(b.Output)
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > n {
		if _, err := f.Seek(-n, io.SeekEnd); err != nil {
			return ""
		}
	}
	text, _ := io.ReadAll(f) // Partial output is good enough for a failure message.
	return string(text)
}
