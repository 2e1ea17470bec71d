package amqp091

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Config configures a Server.
type Config struct {
	Version          string         // the broker's version
	Ports            map[string]int // the ports of the broker's listeners, by scheme
	ChannelMax       uint16         // maximum number of channels per connection
	FrameMax         uint32         // maximum size of a frame, in bytes
	Heartbeat        time.Duration  // the interval offered to clients
	HandshakeTimeout time.Duration  // default 10 s
	Sockets          *sockets.Limit // limits all sockets, even before login; nil for no limit
	Logger           *slog.Logger
	// Authenticate checks a login. The error's text is for the log, not for the client. The error wraps
	// base.ErrLoginUnchecked if the password was not checked.
	Authenticate func(context.Context, login.Credentials) (*login.Identity, error)
	Mechanisms   []string // SASL mechanisms; default PLAIN and AMQPLAIN
	// ClientAddresses returns the URLs at which the given client can reach the cluster's brokers. It
	// returns no URLs for a standalone broker, and must not block.
	ClientAddresses func(client net.Addr) []any
}

// Server accepts AMQP connections and serves them until it is stopped.
type Server struct {
	service        *messaging.Service
	config         Config
	log            *slog.Logger
	properties     amqp.Table // the server properties for connection.start
	closingSockets *closingSockets
	refusedAt      atomic.Int64 // when a refused socket was last logged, in Unix seconds

	mu struct {
		sync.Mutex
		stopping  bool
		listeners map[net.Listener]struct{}
		sockets   map[net.Conn]*messaging.Connection // the value is nil during the handshake
	}
	serving sync.WaitGroup // listeners and connections
}

// New returns a server that connects its clients to the given service.
func New(service *messaging.Service, config Config) *Server {
	config.HandshakeTimeout = cmp.Or(config.HandshakeTimeout, 10*time.Second)
	s := &Server{service: service, config: config, log: config.Logger, properties: serverProperties(config)}
	s.closingSockets = newClosingSockets(service.Slots(), config.Sockets)
	s.mu.listeners = make(map[net.Listener]struct{})
	s.mu.sockets = make(map[net.Conn]*messaging.Connection)
	return s
}

// Serve accepts connections on l until l fails or the server stops, and then closes l.
// It returns nil after Stop.
func (s *Server) Serve(l net.Listener) error {
	s.mu.Lock()
	if s.mu.stopping {
		s.mu.Unlock()
		return l.Close()
	}
	s.mu.listeners[l] = struct{}{}
	s.serving.Add(1)
	s.mu.Unlock()
	defer s.serving.Done()
	defer l.Close()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	pause := time.Duration(0)
	for {
		socket, err := l.Accept()
		if err == nil {
			pause = 0
			s.start(ctx, socket)
			continue
		}
		if s.stopping() {
			return nil
		}
		var temporary net.Error
		if errors.Is(err, net.ErrClosed) || !errors.As(err, &temporary) {
			return fmt.Errorf("accept: %w", err)
		}
		// Most likely no file descriptors are left. Wait until some are freed.
		pause = min(max(2*pause, 5*time.Millisecond), time.Second)
		s.log.Warn("accept failed", "err", err, "retry in", pause)
		timer := time.NewTimer(pause)
		<-timer.C
	}
}

func (s *Server) stopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.stopping
}

// start serves a new connection on a goroutine of its own.
func (s *Server) start(ctx context.Context, socket net.Conn) {
	s.mu.Lock()
	if s.mu.stopping {
		s.mu.Unlock()
		socket.Close()
		return
	}
	if !s.config.Sockets.Add(socket) {
		s.mu.Unlock()
		socket.Close()
		s.noRoom()
		return
	}
	s.mu.sockets[socket] = nil
	s.serving.Add(1)
	s.mu.Unlock()
	go func() {
		defer s.serving.Done()
		s.ServeConn(ctx, socket)
		if !s.closingSockets.has(socket) {
			s.config.Sockets.Remove(socket)
		}
		s.mu.Lock()
		delete(s.mu.sockets, socket)
		s.mu.Unlock()
	}()
}

// noRoom logs that a socket was refused, at most once a minute.
func (s *Server) noRoom() {
	now := time.Now().Unix()
	if last := s.refusedAt.Load(); now-last >= 60 && s.refusedAt.CompareAndSwap(last, now) {
		open, limit := s.service.Connections()
		s.log.Warn("no room for more sockets: clients are turned away", "connections", open, "limit", limit)
	}
}

// ServeConn serves one connection until it has ended.
func (s *Server) ServeConn(ctx context.Context, socket net.Conn) {
	s.service.CountOpened()
	c, name := s.newConnection(socket)
	c.serve(ctx, name)
	s.service.CountClosed()
}

// newConnection is a function of its own, so that its variables don't stay on the reader's stack. That
// stack has 4 KiB only while the reader's calls stay small.
func (s *Server) newConnection(socket net.Conn) (c *connection, name string) {
	name = messaging.ConnectionName(socket.LocalAddr(), socket.RemoteAddr())
	c = &connection{server: s, socket: socket, log: s.log.With("connection", name), reader: amqp.NewReader(socket, handshakeFrameMax)}
	if _, isLink := socket.(inProcessConn); isLink {
		c.log = slog.New(quietHandler{c.log.Handler()})
	}
	return c, name
}

// opened records that a connection has passed its handshake.
func (s *Server) opened(c *connection) {
	s.config.Sockets.Keep(c.socket)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, accepted := s.mu.sockets[c.socket]; accepted {
		s.mu.sockets[c.socket] = c.Connection
	}
}

// Disconnect closes the sockets that are in their handshakes, and calls Disconnect of the service.
func (s *Server) Disconnect(reason string) {
	s.closeHandshakes()
	s.service.Disconnect(reason)
}

// Stop closes the listeners, closes every connection with 320 CONNECTION_FORCED and the reason, and
// waits until all connections have ended. If ctx ends first, Stop closes their sockets. Once a
// connection has ended, Stop does not wait for the client to close its side of the socket.
func (s *Server) Stop(ctx context.Context, reason string) {
	defer s.closingSockets.close()
	s.mu.Lock()
	s.mu.stopping = true
	for l := range s.mu.listeners {
		l.Close()
	}
	s.mu.Unlock()
	s.service.CloseAll(reason)
	s.closeHandshakes()
	done := make(chan struct{})
	go func() {
		s.serving.Wait()
		close(done)
	}()
	select {
	case <-done:
		return
	case <-ctx.Done():
	}
	for _, c := range s.closeHandshakes() {
		c.Abort(context.Cause(ctx))
	}
	// The sockets are closed, so a connection can now be blocked only by a group's loop, and only if
	// the disk hangs. The wait is bounded, because a broker that can't stop is worse than one that
	// leaks a goroutine.
	timeout := time.NewTimer(closeTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
		open, _ := s.service.Connections()
		s.log.Error("connections did not end in time", "count", open)
	}
}

// closeHandshakes closes the sockets whose connections are not open yet, and returns the other connections.
func (s *Server) closeHandshakes() (open []*messaging.Connection) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for socket, c := range s.mu.sockets {
		if c == nil {
			socket.Close()
		} else {
			open = append(open, c)
		}
	}
	return open
}
