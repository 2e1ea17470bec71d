package transport

import (
	"net"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/host/sockets"
)

// closingSockets holds the sockets of connections that have said their last words. Like
// RabbitMQ, the broker lets the client close the socket, for two reasons. First, the client library
// amqp091-go reports an error if the broker closes the socket first. Second, closing a socket with
// unread input resets the TCP connection, and the client may lose the last frames.
//
// A socket stays in this set for at most CloseTimeout, whatever the client sends. During that time
// the connection's memory is already freed, and the connection no longer counts as open.
type closingSockets struct {
	slots *slots.Slots
	limit *sockets.Limit // counts these sockets
	mu    struct {
		sync.Mutex
		closed  bool
		sockets map[net.Conn]struct{}
	}
	reading sync.WaitGroup
}

func newClosingSockets(slots *slots.Slots, limit *sockets.Limit) *closingSockets {
	s := &closingSockets{slots: slots, limit: limit}
	s.mu.sockets = make(map[net.Conn]struct{})
	return s
}

// add takes over a socket. It discards the client's input until the client closes its end or
// CloseTimeout has passed, and then closes the socket.
func (s *closingSockets) add(socket net.Conn) {
	s.mu.Lock()
	if s.mu.closed {
		s.mu.Unlock()
		socket.Close()
		return
	}
	defer s.mu.Unlock()
	socket.SetReadDeadline(time.Now().Add(CloseTimeout))
	s.mu.sockets[socket] = struct{}{}
	s.reading.Go(func() { s.discard(socket) })
}

func (s *closingSockets) discard(socket net.Conn) {
	// The buffer is small, because ten thousand clients may close at the same time.
	input := make([]byte, 4<<10)
	slot := slots.Slot{Of: s.slots}
	for {
		if _, err := socket.Read(input); err != nil {
			break
		}
		// Wait for a slot, so that a client that keeps sending can't starve open connections of CPU time.
		slot.Begin()
		slot.End()
	}
	socket.Close()
	s.limit.Remove(socket)
	s.mu.Lock()
	delete(s.mu.sockets, socket)
	s.mu.Unlock()
}

// has reports whether a socket was added and is still open.
func (s *closingSockets) has(socket net.Conn) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, is := s.mu.sockets[socket]
	return is
}

// close closes all sockets without waiting for their clients. Sockets added later are closed at
// once.
func (s *closingSockets) close() {
	s.mu.Lock()
	s.mu.closed = true
	for socket := range s.mu.sockets {
		socket.SetReadDeadline(time.Now())
	}
	s.mu.Unlock()
	s.reading.Wait()
}
