// Package launch starts brokers as child processes, waits until they serve clients, and stops them.
// It runs MirrorMQ, Debian's RabbitMQ and others, alone or as a cluster, and knows only their
// command lines and ports. The load generator, the conformance run, the client smoke tests and the
// crash loops use it.
package launch

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/freeport"
)

// ErrAbsent is returned, wrapped, when the broker's program is not installed. A caller can then
// skip instead of failing.
var ErrAbsent = errors.New("launch: broker program not found")

// Program is a broker that Start knows how to run.
type Program interface {
	// Name returns the broker's name in reports: "mirrormq", "rabbitmq", …
	Name() string
	// find returns the path of the executable, or ErrAbsent.
	find() (string, error)
	// command prepares the directory and builds the command to run.
	command(Config) (*exec.Cmd, error)
	// ready returns nil once the broker at c's ports serves clients.
	ready(ctx context.Context, c Config) error
	// formed returns nil once the brokers, which are all ready, form one cluster.
	formed(ctx context.Context, all []Config) error
	// url returns the URL that clients connect to.
	url(Config) string
	// version returns the version that the program reports.
	version(ctx context.Context) string
	// cleanup stops any processes that outlive the broker.
	cleanup(Config)
}

// Installed returns nil if the program is installed. Otherwise the error wraps ErrAbsent and says
// what to do.
func Installed(program Program) error {
	_, err := program.find()
	return err
}

// Version returns the version that the program reports, or "" if unknown.
func Version(ctx context.Context, program Program) string { return program.version(ctx) }

// Config says where a broker keeps its files and where it listens. If a port is zero, Start chooses
// a free one.
type Config struct {
	// Dir holds everything the broker writes: its data, log output and home directory. Dir must
	// exist. Starting again with the same Config finds the same data.
	Dir string
	// AMQPPort and HTTPPort are on 127.0.0.1.
	AMQPPort, HTTPPort int
	// peerPort carries traffic between cluster members, and epmdPort is for Erlang's port mapper.
	// Config keeps both ports so that a restarted broker is the same node as before.
	peerPort, epmdPort int
	// HTTP enables RabbitMQ's management plugin, which adds overhead. MirrorMQ always serves the HTTP
	// API.
	HTTP bool
	// Plugins lists further RabbitMQ plugins to enable if HTTP is set.
	Plugins []string
	// Args are added to the broker's command line.
	Args []string
	// name is the broker's name in its cluster. members lists all brokers including this one, and is
	// empty for a standalone broker. secret is shared by all members.
	name    string
	members []member
	secret  string
}

// member holds a broker's name and ports, which the other brokers must know.
type member struct {
	name               string
	amqpPort, peerPort int
}

// Broker is a running broker process.
type Broker struct {
	// Program and Config are the arguments of Start, with the ports filled in. Pass them to Start
	// again to restart on the same data.
	Program Program
	Config  Config

	cmd  *exec.Cmd
	done chan struct{} // closed when the process has been reaped

	mu      sync.Mutex
	exitErr error // the result of cmd.Wait; set before the done channel is closed
}

// Start runs program and waits until it serves clients. If ctx ends or the process exits first, the
// error includes the end of the broker's output.
func Start(ctx context.Context, program Program, c Config) (*Broker, error) {
	if err := c.fill(); err != nil {
		return nil, err
	}
	b, err := start(program, c)
	if err != nil {
		return nil, err
	}
	if err := b.serve(ctx); err != nil {
		return nil, err
	}
	return b, nil
}

// start starts the process, but does not wait until the broker serves clients.
// REQUIRES: c.fill() was called.
func start(program Program, c Config) (*Broker, error) {
	cmd, err := program.command(c)
	if err != nil {
		return nil, err
	}
	output, err := os.OpenFile(c.outputFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return nil, err
	}
	defer output.Close() // the process has its own descriptor
	cmd.Stdout = output
	cmd.Stderr = output
	ownGroup(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("launch: start %s: %w", program.Name(), err)
	}
	b := &Broker{Program: program, Config: c, cmd: cmd, done: make(chan struct{})}
	go b.reap()
	return b, nil
}

// serve waits until the broker serves clients, and kills the broker if that fails.
func (b *Broker) serve(ctx context.Context) error {
	if err := b.awaitReady(ctx); err != nil {
		b.Kill()
		return fmt.Errorf("launch: %s did not become ready: %w\n%s", b.Program.Name(), err, b.Tail(4096))
	}
	return nil
}

// fill chooses values for any ports that are not set, and for the secret if it is not set.
func (c *Config) fill() error {
	if c.secret == "" {
		c.secret = rand.Text()
	}
	for _, port := range []*int{&c.AMQPPort, &c.HTTPPort, &c.peerPort, &c.epmdPort} {
		if *port != 0 {
			continue
		}
		free, err := FreePort()
		if err != nil {
			return err
		}
		*port = free
	}
	return nil
}

func (c Config) outputFile() string { return filepath.Join(c.Dir, "output.log") }

// DataDir returns the broker's data directory, for measuring its size.
func (c Config) DataDir() string { return filepath.Join(c.Dir, "data") }

// FreePort returns a TCP port of 127.0.0.1 that was free a moment ago. Another process may take it
// before the caller does.
func FreePort() (int, error) {
	addresses, err := freeport.Addresses(1)
	if err != nil {
		return 0, err
	}
	_, port, err := net.SplitHostPort(addresses[0])
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(port)
}

func (b *Broker) reap() {
	err := b.cmd.Wait()
	b.mu.Lock()
	b.exitErr = err
	b.mu.Unlock()
	close(b.done)
}

func (b *Broker) awaitReady(ctx context.Context) error {
	poll := time.NewTicker(10 * time.Millisecond)
	defer poll.Stop()
	for {
		err := b.Program.ready(ctx, b.Config)
		if err == nil {
			return nil
		}
		select {
		case <-poll.C:
		case <-b.done:
			return fmt.Errorf("the process exited: %w", b.exit())
		case <-ctx.Done():
			return fmt.Errorf("%w (last answer: %w)", ctx.Err(), err)
		}
	}
}

func (b *Broker) exit() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.exitErr == nil {
		return errors.New("exit status 0")
	}
	return b.exitErr
}

// URL returns the URL that clients connect to. For AMQP it names the default vhost and the user
// guest.
func (b *Broker) URL() string { return b.Program.url(b.Config) }

func (c Config) amqpURL() string { return fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", c.AMQPPort) }

// HTTPURL returns the root of the broker's HTTP API, without a trailing slash.
func (b *Broker) HTTPURL() string { return fmt.Sprintf("http://127.0.0.1:%d", b.Config.HTTPPort) }

// PID returns the id of the started process. RabbitMQ's virtual machine is a child of that process.
func (b *Broker) PID() int { return b.cmd.Process.Pid }

// Done is closed when the process has ended.
func (b *Broker) Done() <-chan struct{} { return b.done }

// Stop sends SIGTERM and waits for the broker to exit. If ctx ends first, Stop kills the broker and
// returns ctx's error. It returns nil if the broker has already exited.
func (b *Broker) Stop(ctx context.Context) error {
	defer b.Program.cleanup(b.Config)
	if b.ended() {
		return nil
	}
	terminateGroup(b.cmd.Process)
	select {
	case <-b.done:
		return nil
	case <-ctx.Done():
		killGroup(b.cmd.Process)
		<-b.done
		return fmt.Errorf("launch: %s did not stop: %w", b.Program.Name(), ctx.Err())
	}
}

// ended reports whether the process has exited. After the exit its pid may be reused, so the caller
// must not send a signal to that pid.
func (b *Broker) ended() bool {
	select {
	case <-b.done:
		return true
	default:
		return false
	}
}

// Kill ends the broker at once (SIGKILL) and waits until it is gone.
func (b *Broker) Kill() {
	if !b.ended() {
		killGroup(b.cmd.Process)
		<-b.done
	}
	b.Program.cleanup(b.Config)
}

// Tail returns the last n bytes of the broker's output, for a failure message.
func (b *Broker) Tail(n int64) string {
	f, err := os.Open(b.Config.outputFile())
	if err != nil {
		return ""
	}
	defer f.Close()
	if info, err := f.Stat(); err == nil && info.Size() > n {
		if _, err := f.Seek(-n, io.SeekEnd); err != nil {
			return ""
		}
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return ""
	}
	return string(text)
}
