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
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/freeport"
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
	// command prepares the directory and builds the command that runs the executable at path.
	command(path string, c Config) (*exec.Cmd, error)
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
	// PathPrefix tells Start where RabbitMQ's own settings have put its HTTP API.
	PathPrefix string
	// Plugins lists further RabbitMQ plugins to enable if HTTP is set.
	Plugins []string
	// MQTT opens a listener for MQTT at MQTTAddress.
	MQTT     bool
	mqttPort int
	// Stream opens a listener for the stream protocol at StreamAddress.
	Stream     bool
	streamPort int
	// Settings are added to rabbitmq.conf or mosquitto.conf.
	Settings string
	// Args are added to the broker's command line.
	Args []string
	// Env is added to MirrorMQ's environment.
	Env []string
	// Enter, if set, returns a command that runs the broker, such as one that sets limits. It is called
	// once for each broker, in order.
	Enter func() []string
	// Relay, if set, is called with each member's port for its peers. It returns the port of 127.0.0.1 that the
	// peers dial instead. It works only for MirrorMQ.
	Relay func(port int) (int, error)
	// EndsWithParent lets Linux kill the broker if this process dies. The caller's goroutine must not be locked to its thread.
	EndsWithParent bool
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

	*Process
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
	path, err := program.find()
	if err != nil {
		return nil, err
	}
	cmd, err := program.command(path, c)
	if err != nil {
		return nil, err
	}
	if c.Enter != nil {
		words := slices.Concat(c.Enter(), cmd.Args)
		entering := exec.Command(words[0], words[1:]...)
		cmd.Path, cmd.Args, cmd.Err = entering.Path, entering.Args, entering.Err
	}
	if c.EndsWithParent && cmd.SysProcAttr == nil {
		endWithParent(cmd)
	}
	process, err := Run(cmd, c.outputFile())
	if err != nil {
		return nil, fmt.Errorf("launch: start %s: %w", program.Name(), err)
	}
	return &Broker{Program: program, Config: c, Process: process}, nil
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
	ports := []*int{&c.AMQPPort, &c.HTTPPort, &c.peerPort, &c.epmdPort}
	if c.MQTT {
		ports = append(ports, &c.mqttPort)
	}
	if c.Stream {
		ports = append(ports, &c.streamPort)
	}
	for _, port := range ports {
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

// MQTTAddress returns the HOST:PORT for MQTT. REQUIRES: c is a started broker's, and has MQTT set.
func (c Config) MQTTAddress() string { return fmt.Sprintf("127.0.0.1:%d", c.mqttPort) }

// StreamAddress is like MQTTAddress, for the stream protocol.
func (c Config) StreamAddress() string { return fmt.Sprintf("127.0.0.1:%d", c.streamPort) }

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
			return fmt.Errorf("the process exited: %v", b.State())
		case <-ctx.Done():
			return fmt.Errorf("%w (last answer: %w)", ctx.Err(), err)
		}
	}
}

// URL returns the URL that clients connect to. For AMQP it names the default vhost and the user
// guest. It is empty for mosquitto.
func (b *Broker) URL() string { return b.Program.url(b.Config) }

func (c Config) amqpURL() string { return fmt.Sprintf("amqp://guest:guest@127.0.0.1:%d/", c.AMQPPort) }

// HTTPURL returns the root of the broker's HTTP API, without a trailing slash.
func (b *Broker) HTTPURL() string { return fmt.Sprintf("http://127.0.0.1:%d", b.Config.HTTPPort) }

// Stop sends SIGTERM and waits for the broker to exit. If ctx ends first, Stop kills the broker and
// returns ctx's error. It returns nil if the broker has already exited.
func (b *Broker) Stop(ctx context.Context) error {
	defer b.Program.cleanup(b.Config)
	if err := b.Process.Stop(ctx); err != nil {
		return fmt.Errorf("launch: %s did not stop: %w", b.Program.Name(), err)
	}
	return nil
}

// Kill ends the broker at once (SIGKILL) and waits until it is gone.
func (b *Broker) Kill() {
	b.Process.Kill()
	b.Program.cleanup(b.Config)
}
