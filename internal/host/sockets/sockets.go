// Package sockets limits the number of open sockets of AMQP clients, so that the process has file
// descriptors left for its log and for other brokers.
//
// Silent clients must not keep others out. A socket is a "newcomer" until its owner calls Keep. At
// the limit, the oldest newcomer is closed to make room for a new socket, provided that it is at
// least newcomerTime old. If there is no such newcomer, the oldest socket whose client has left is
// closed instead.
package sockets

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// newcomerTime is how long a newcomer is safe from eviction. Most clients need less time to log in.
const newcomerTime = time.Second

// Limit counts sockets. A nil Limit is unlimited. It is safe for concurrent use.
type Limit struct {
	most int
	mu   struct {
		sync.Mutex
		open      map[net.Conn]*list.Element // the socket's element in one of the lists below; nil for kept sockets
		newcomers list.List                  // values of type closable, oldest first
		abandoned list.List                  // values of type closable, oldest first
	}
}

// closable is a socket that may be evicted.
type closable struct {
	socket net.Conn
	since  time.Time
	close  func()
}

// New returns a Limit with the given maximum. If the maximum is 0, it returns nil, which is unlimited.
func New(most int) *Limit {
	if most == 0 {
		return nil
	}
	l := &Limit{most: most}
	l.mu.open = make(map[net.Conn]*list.Element)
	return l
}

// Add counts a socket as a newcomer. It returns false if there is no room, and the caller must then
// close the socket.
func (l *Limit) Add(socket net.Conn) bool {
	if l == nil {
		return true
	}
	l.mu.Lock()
	var closed closable
	if len(l.mu.open) >= l.most {
		oldest := l.mu.newcomers.Front()
		if oldest == nil || time.Since(oldest.Value.(closable).since) < newcomerTime {
			oldest = l.mu.abandoned.Front()
		}
		if oldest == nil {
			l.mu.Unlock()
			return false
		}
		closed = oldest.Value.(closable)
		l.keep(closed.socket)
		delete(l.mu.open, closed.socket)
	}
	l.mu.open[socket] = l.mu.newcomers.PushBack(closable{socket, time.Now(), func() { socket.Close() }})
	l.mu.Unlock()
	if closed.close != nil {
		closed.close()
	}
	return true
}

// Keep protects a socket from eviction.
func (l *Limit) Keep(socket net.Conn) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keep(socket)
}

// keep implements Keep. REQUIRES: mu held.
func (l *Limit) keep(socket net.Conn) {
	if e := l.mu.open[socket]; e != nil {
		l.mu.newcomers.Remove(e) // Remove ignores an element of another list.
		l.mu.abandoned.Remove(e)
		l.mu.open[socket] = nil
	}
}

// Abandon records that the client of a socket has left. It applies only to sockets for which Keep
// was called earlier. If Add later needs the socket's place, Add calls the callback, which must
// close the socket and must not block.
func (l *Limit) Abandon(socket net.Conn, evict func()) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e, counted := l.mu.open[socket]; counted && e == nil {
		l.mu.open[socket] = l.mu.abandoned.PushBack(closable{socket: socket, close: evict})
	}
}

// Remove stops counting a closed socket. It ignores unknown sockets.
func (l *Limit) Remove(socket net.Conn) {
	if l == nil {
		return
	}
	l.Keep(socket)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.open, socket)
}
