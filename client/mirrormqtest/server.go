// Package mirrormqtest runs real MirrorMQ brokers inside a test. They keep their logs in a
// temporary directory, and listen on loopback ports. [Start] has one broker ready within milliseconds:
//
//	server := mirrormqtest.Start(t)
//	c, err := client.Dial(t.Context(), server.URL(), client.Config{})
//
// [StartCluster] runs three, so that a test can cause a failover:
//
//	cluster := mirrormqtest.StartCluster(t)
//	c, err := client.Dial(t.Context(), cluster.URL(), client.Config{})
//	…
//	leader := cluster.Leader("orders")
//	leader.Kill() // or Pause
//	…
//	leader.Restart() // or Resume
//	cluster.WaitIdle("orders") // All orders are handled now.
//
// A broker syncs nothing to disk unless the option Fsync is given, since tests have no power
// failures.
package mirrormqtest

import (
	"context"
	"errors"
	"log/slog"
	"math"
	"os"
	"time"

	"github.com/mirrormq/mirrormq/broker"
)

// stopTime is how long a broker may take to stop.
const stopTime = 10 * time.Second

// TB is the part of *testing.T, *testing.B and *testing.F that Start and StartCluster need.
type TB interface {
	Helper()
	TempDir() string
	Cleanup(func())
	Fatalf(format string, args ...any)
	Errorf(format string, args ...any)
}

// Option changes how a broker runs.
type Option func(*settings)

// settings hides the broker's configuration, which may change in any release.
type settings struct{ config broker.Config }

const anyPort = "127.0.0.1:0"

func configOf(options []Option) broker.Config {
	chosen := settings{broker.Config{Name: "test", AMQP: anyPort, HTTP: "-", Fsync: "never", DiskFreeLimit: 1}}
	for _, option := range options {
		option(&chosen)
	}
	return chosen.config
}

// Logger sets the logger for the broker's events. Default: none.
func Logger(logger *slog.Logger) Option { return func(s *settings) { s.config.Logger = logger } }

// HTTP makes the broker serve its HTTP API. Server.HTTPURL returns the API's URL.
func HTTP() Option { return func(s *settings) { s.config.HTTP = anyPort } }

// Fsync makes the broker sync to disk before it confirms, as in production.
func Fsync() Option { return func(s *settings) { s.config.Fsync = "always" } }

// Full makes the broker treat its disk as full. The broker then blocks publishers
// (connection.blocked), and everything else still works.
func Full() Option { return func(s *settings) { s.config.DiskFreeLimit = math.MaxInt64 } }

// Dir sets the data directory, so that a test can restart a broker on the same data. Default: a
// temporary directory that is removed after the test.
func Dir(path string) Option { return func(s *settings) { s.config.Data = path } }

// Address sets the broker's AMQP address. Default: a free port of 127.0.0.1.
func Address(address string) Option { return func(s *settings) { s.config.AMQP = address } }

// Server is a running broker.
type Server struct {
	broker  *broker.Broker
	release func() error
}

// Start runs a broker until the test ends.
func Start(t TB, options ...Option) *Server {
	t.Helper()
	s, err := New(append([]Option{Dir(t.TempDir())}, options...)...)
	if err != nil {
		t.Fatalf("mirrormqtest: %v", err)
	}
	t.Cleanup(func() {
		if err := s.Stop(); err != nil {
			t.Errorf("mirrormqtest: %v", err)
		}
	})
	return s
}

// New runs a broker until Stop. Use it in examples, in TestMain, or to embed a broker in a program.
// Without Dir, the data is in a temporary directory that Stop deletes.
func New(options ...Option) (*Server, error) {
	config := configOf(options)
	s := &Server{release: func() error { return nil }}
	if config.Data == "" {
		dir, err := os.MkdirTemp("", "mirrormqtest-")
		if err != nil {
			return nil, err
		}
		config.Data = dir
		s.release = func() error { return os.RemoveAll(dir) }
	}
	var err error
	if s.broker, err = broker.Start(context.Background(), config); err != nil {
		return nil, errors.Join(err, s.release())
	}
	return s, nil
}

// URL returns the broker's AMQP URL, for the user guest.
func (s *Server) URL() string { return amqpURL(s.broker.AMQPAddr().String()) }

func amqpURL(address string) string { return "amqp://guest:guest@" + address + "/" }
func httpURL(address string) string { return "http://guest:guest@" + address }

// HTTPURL returns the root URL of the HTTP API, for the user guest, or "" without the HTTP option.
func (s *Server) HTTPURL() string {
	if s.broker.HTTPAddr() == nil {
		return ""
	}
	return httpURL(s.broker.HTTPAddr().String())
}

// Stop stops the broker as a SIGTERM would, and notifies its clients. Stop is idempotent.
func (s *Server) Stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTime)
	defer cancel()
	return errors.Join(s.broker.Stop(ctx), s.release())
}
