// Package transport owns what the servers of all protocols do with their sockets: accepting and counting
// them, writing, heartbeats, noticing that a client has left, and closing.
package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
)

const (
	// LoginTimeout is how long a client may take for its handshake.
	LoginTimeout = 10 * time.Second
	// CloseTimeout is how long a client has to answer the broker's close, to read the remaining output,
	// and finally to close its socket.
	CloseTimeout = 5 * time.Second
)

// Protocol serves the clients of one protocol.
type Protocol interface {
	// ServeConn serves one connection until it has ended. It closes the socket, or calls Server.Linger.
	ServeConn(context.Context, net.Conn)
}

// Server accepts the connections of all protocols, and serves them until it is stopped.
type Server struct {
	Service *messaging.Service
	Log     *slog.Logger
	// Handshakes paces the handshakes of TLS.
	Handshakes slots.Door

	limit          *sockets.Limit
	door           slots.Door
	churn          churn
	closingSockets *closingSockets
	refusedAt      atomic.Int64 // when a refused socket was last logged, in Unix seconds

	mu struct {
		sync.Mutex
		stopping  bool
		listeners map[net.Listener]struct{}
		origins   map[net.Conn]net.Listener          // the listener that has accepted each socket, or nil
		sockets   map[net.Conn]*messaging.Connection // the value is nil during the handshake
		places    map[net.Conn]slots.Place           // of the sockets in their handshakes
	}
	serving sync.WaitGroup // listeners and connections
}

// New returns a server that connects its clients to the given service. The limit counts all sockets, even
// before the login; nil means no limit.
func New(service *messaging.Service, limit *sockets.Limit, log *slog.Logger) *Server {
	s := &Server{Service: service, Log: log, limit: limit, door: slots.NewDoor(), closingSockets: newClosingSockets(service.Slots(), limit)}
	s.Handshakes = slots.NewHandshakeDoor()
	s.churn.ended = make(chan struct{})
	s.mu.listeners = make(map[net.Listener]struct{})
	s.mu.origins = make(map[net.Conn]net.Listener)
	s.mu.sockets = make(map[net.Conn]*messaging.Connection)
	s.mu.places = make(map[net.Conn]slots.Place)
	return s
}

// Serve accepts connections on l until l fails or the server stops, and then closes l.
// It returns nil after Stop. Before it returns an error, it closes the connections that l has accepted.
func (s *Server) Serve(l net.Listener, p Protocol) error {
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
	backoff := base.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	pause := time.Duration(0)
	slot := slots.Slot{Of: s.Service.Slots()}
	for n := 1; ; n++ {
		if n%acceptsPerTurn == 0 {
			slot.Begin()
			slot.End()
		}
		socket, err := l.Accept()
		if err == nil {
			pause = 0
			if _, isTLS := socket.(*tls.Conn); isTLS && n%acceptsPerTurn == 0 {
				s.Handshakes.Enter().Leave() // Accept no faster than the handshakes go on.
			}
			s.start(ctx, socket, p, l)
			continue
		}
		if s.stopping() {
			return nil
		}
		var temporary net.Error
		if errors.Is(err, net.ErrClosed) || !errors.As(err, &temporary) {
			s.forget(l)
			return fmt.Errorf("accept: %w", err)
		}
		// Most likely no file descriptors are left. Wait until some are freed.
		pause = backoff.After(pause)
		s.Log.Warn("accept failed", "err", err, "retry in", pause)
		timer := time.NewTimer(pause)
		<-timer.C
	}
}

// forget closes the connections of a listener that has ended.
func (s *Server) forget(l net.Listener) {
	accepted := make(map[net.Conn]*messaging.Connection)
	s.mu.Lock()
	delete(s.mu.listeners, l)
	for socket, origin := range s.mu.origins {
		if origin == l {
			accepted[socket] = s.mu.sockets[socket]
		}
	}
	s.mu.Unlock()
	for socket, c := range accepted {
		if c == nil {
			socket.Close()
		} else {
			c.Disconnect("the broker has closed this port")
		}
	}
}

func (s *Server) stopping() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.stopping
}

// Start serves a new connection on a goroutine of its own. While many clients are in their handshakes it
// waits, and so further clients wait in the kernel's backlog, where they cost nothing.
func (s *Server) Start(ctx context.Context, socket net.Conn, p Protocol) {
	s.start(ctx, socket, p, nil)
}

// start is Start for a socket of the given listener, which may be nil.
func (s *Server) start(ctx context.Context, socket net.Conn, p Protocol, origin net.Listener) {
	s.churn.admit()
	place := s.door.Enter()
	s.mu.Lock()
	if s.mu.stopping {
		s.mu.Unlock()
		place.Leave()
		socket.Close()
		return
	}
	if !s.limit.Add(socket) {
		s.mu.Unlock()
		place.Leave()
		socket.Close()
		s.noRoom()
		return
	}
	s.mu.sockets[socket], s.mu.places[socket] = nil, place
	s.mu.origins[socket] = origin
	s.serving.Add(1)
	s.mu.Unlock()
	go func() {
		defer s.serving.Done()
		s.Service.CountOpened()
		p.ServeConn(ctx, socket)
		s.Service.CountClosed()
		if !s.closingSockets.has(socket) {
			s.limit.Remove(socket)
		}
		s.mu.Lock()
		s.churn.remove(s.mu.sockets[socket])
		delete(s.mu.sockets, socket)
		delete(s.mu.origins, socket)
		s.leaveDoor(socket)
		s.mu.Unlock()
	}()
}

// noRoom logs that a socket was refused, at most once a minute.
func (s *Server) noRoom() {
	now := time.Now().Unix()
	if last := s.refusedAt.Load(); now-last >= 60 && s.refusedAt.CompareAndSwap(last, now) {
		open, limit := s.Service.Connections()
		s.Log.Warn("no room for more sockets: clients are turned away", "connections", open, "limit", limit)
	}
}

// Opened records that a connection has passed its handshake.
func (s *Server) Opened(socket net.Conn, c *messaging.Connection) {
	s.limit.Keep(socket)
	boundUnsent(socket)
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, accepted := s.mu.sockets[socket]; accepted {
		s.mu.sockets[socket] = c
		c.CountEndIn(&s.churn.ending)
	}
	s.leaveDoor(socket)
}

// leaveDoor may be called twice. REQUIRES: mu held.
func (s *Server) leaveDoor(socket net.Conn) {
	s.mu.places[socket].Leave()
	delete(s.mu.places, socket)
}

// Abandon says that a socket's client has left, while the broker has yet to read its last publishes. If a
// new client needs the socket's place, those publishes are dropped, and the connection ends.
func (s *Server) Abandon(socket *Socket, c *messaging.Connection, log *slog.Logger) {
	s.limit.Abandon(socket.Conn, func() {
		log.Warn("no room for more sockets: the unread publishes of a client that has left are dropped")
		socket.evicted.Store(true)
		socket.HangUp() // Without this call, closing a TLS socket may wait for the client.
		c.Abort(ErrEvicted)
	})
}

// Linger takes over the socket of a connection that has ended, and lets the client close it.
func (s *Server) Linger(socket net.Conn) { s.closingSockets.add(socket) }

// Disconnect closes the sockets that are in their handshakes, and calls Disconnect of the service.
func (s *Server) Disconnect(reason string) {
	s.closeHandshakes()
	s.Service.Disconnect(reason)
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
	s.Service.CloseAll(reason)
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
	timeout := time.NewTimer(CloseTimeout)
	defer timeout.Stop()
	select {
	case <-done:
	case <-timeout.C:
		open, _ := s.Service.Connections()
		s.Log.Error("connections did not end in time", "count", open)
	}
}

// Sockets returns the accepted sockets with their connections. The connection is nil during the handshake.
func (s *Server) Sockets() map[net.Conn]*messaging.Connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.mu.sockets)
}

// closeHandshakes closes the sockets whose connections are not open yet, and returns the other connections.
func (s *Server) closeHandshakes() (open []*messaging.Connection) {
	for socket, c := range s.Sockets() {
		if c == nil {
			socket.Close()
		} else {
			open = append(open, c)
		}
	}
	return open
}
