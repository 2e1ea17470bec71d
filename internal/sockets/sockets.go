// Package sockets bounds how many sockets AMQP's clients have open, so that the
// process has file descriptors left for its log and for other brokers.
//
// Who says nothing must not keep others out. A socket is a newcomer until its owner calls
// Keep, and when there is no room the oldest newcomer is closed for the next one. If no newcomer
// is old enough, the oldest socket whose client has left is closed.
package sockets

import (
	"container/list"
	"net"
	"sync"
	"time"
)

// newcomerTime is how long a newcomer can't be closed for another one: longer than most need
// to say who they are.
const newcomerTime = time.Second

// Limit counts sockets. A nil Limit has room for all. Safe from any goroutine.
type Limit struct {
	most int
	mu   struct {
		sync.Mutex
		open      map[net.Conn]*list.Element // in newcomers or abandoned; nil for those that are kept
		newcomers list.List                  // of closable, the oldest first
		abandoned list.List                  // the same
	}
}

// closable is a socket that may be closed for another one.
type closable struct {
	socket net.Conn
	since  time.Time
	close  func()
}

// New returns a Limit of so many sockets, nil for 0.
func New(most int) *Limit {
	if most == 0 {
		return nil
	}
	l := &Limit{most: most}
	l.mu.open = make(map[net.Conn]*list.Element)
	return l
}

// Add counts a socket as a newcomer. It returns false if there is no room: then the caller is
// to close it.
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

// Keep says that a socket must not be closed for another one any more.
func (l *Limit) Keep(socket net.Conn) {
	if l == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.keep(socket)
}

// keep REQUIRES: mu held.
func (l *Limit) keep(socket net.Conn) {
	if e := l.mu.open[socket]; e != nil {
		l.mu.newcomers.Remove(e) // A list ignores the elements of another.
		l.mu.abandoned.Remove(e)
		l.mu.open[socket] = nil
	}
}

// Abandon notes that the client of a kept socket has left. Add calls evict if it needs the
// socket's place. evict must close the socket and must not wait.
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

// Remove is called when a socket is closed. It does nothing for one that isn't counted.
func (l *Limit) Remove(socket net.Conn) {
	if l == nil {
		return
	}
	l.Keep(socket)
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.mu.open, socket)
}
