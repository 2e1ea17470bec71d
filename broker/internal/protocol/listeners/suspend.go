package listeners

import (
	"errors"
	"net"
	"sync"

	"github.com/mirrormq/mirrormq/internal/host/network"
)

// suspendable is a TCP listener whose port can be closed and opened again. Accept waits meanwhile,
// so the server and its connections don't notice.
type suspendable struct {
	network network.Network
	address net.Addr
	changed *sync.Cond
	mu      struct {
		sync.Mutex
		socket net.Listener // nil while suspended, and after Close
		closed bool
	}
}

func newSuspendable(n network.Network, socket net.Listener) *suspendable {
	l := &suspendable{network: n, address: socket.Addr()}
	l.mu.socket, l.changed = socket, sync.NewCond(&l.mu)
	return l
}

// Addr implements net.Listener.
func (l *suspendable) Addr() net.Addr { return l.address }

// Accept implements net.Listener.
func (l *suspendable) Accept() (net.Conn, error) {
	var closed net.Listener
	for {
		socket := l.awaitSocket()
		if socket == nil || socket == closed { // In the second case the network has closed the socket.
			return nil, net.ErrClosed
		}
		if conn, err := socket.Accept(); !errors.Is(err, net.ErrClosed) {
			return conn, err
		}
		closed = socket
	}
}

// awaitSocket returns the open socket, or nil after Close.
func (l *suspendable) awaitSocket() net.Listener {
	l.mu.Lock()
	defer l.mu.Unlock()
	for l.mu.socket == nil && !l.mu.closed {
		l.changed.Wait()
	}
	return l.mu.socket
}

// Close implements net.Listener.
func (l *suspendable) Close() error {
	l.mu.Lock()
	l.mu.closed = true
	l.mu.Unlock()
	l.changed.Broadcast()
	return l.suspend()
}

func (l *suspendable) isSuspended() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.mu.socket == nil && !l.mu.closed
}

func (l *suspendable) suspend() error {
	l.mu.Lock()
	socket := l.mu.socket
	l.mu.socket = nil
	l.mu.Unlock()
	if socket == nil {
		return nil
	}
	return socket.Close()
}

func (l *suspendable) resume() (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.socket == nil && !l.mu.closed {
		l.mu.socket, err = l.network.Listen(l.address.String())
		l.changed.Broadcast()
	}
	return err
}

// Suspend closes the ports for messages, or opens them again. Unlike Refuse, it may be called while
// a server accepts connections.
func (s *Set) Suspend(suspend bool) error {
	var errs []error
	for _, l := range s.bound.All() {
		switch {
		case l.socket == nil:
		case suspend:
			errs = append(errs, l.socket.suspend())
		default:
			errs = append(errs, l.socket.resume())
		}
	}
	return errors.Join(errs...)
}
