package world

import (
	"context"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"
)

const (
	firstFreePort = 20000
	backlog       = 1024
	// handshakeRetry is how often a dial repeats its first packet while the other host is unreachable.
	handshakeRetry = 250 * time.Millisecond
)

type listener struct {
	process  *Process
	address  *net.TCPAddr
	accepted chan *Conn
	closed   chan struct{}
	once     sync.Once
}

// Listen opens a port of the process's host. The address must have a port.
func (p *Process) Listen(address string) (net.Listener, error) {
	at, err := netip.ParseAddrPort(address)
	if err != nil || at.Addr().String() != p.host {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRNOTAVAIL}
	}
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	if p.ended {
		return nil, net.ErrClosed
	}
	if other := p.w.listeners[address]; other != nil && !other.process.ended {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	l := &listener{process: p, address: net.TCPAddrFromAddrPort(at), accepted: make(chan *Conn, backlog), closed: make(chan struct{})}
	p.w.listeners[address] = l
	return l, nil
}

func (l *listener) Addr() net.Addr { return l.address }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.accepted:
		return c, nil
	case <-l.closed:
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.address, Err: net.ErrClosed}
	}
}

func (l *listener) Close() error {
	l.once.Do(func() {
		w := l.process.w
		w.mu.Lock()
		maps.DeleteFunc(w.listeners, func(_ string, other *listener) bool { return other == l })
		w.mu.Unlock()
		close(l.closed)
	})
	for {
		select {
		case c := <-l.accepted:
			c.Abort()
		default:
			return nil
		}
	}
}

// offer runs in the listener's bubble.
func (l *listener) offer(c *Conn) {
	select {
	case <-l.closed:
		c.Abort()
		return
	default:
	}
	select {
	case l.accepted <- c:
	default:
		c.Abort()
	}
}

// Dial connects to a listener. It waits while a cut or a pause hides the other host. The result is a *Conn.
func (p *Process) Dial(ctx context.Context, address string) (net.Conn, error) {
	for {
		c, refused := p.connect(address)
		if c != nil {
			return c, nil
		}
		wait := handshakeRetry
		if refused {
			wait = 2 * busyStep
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: ctx.Err()}
		}
		if refused {
			return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
		}
	}
}

// connect returns nil and false if the other host doesn't answer.
func (p *Process) connect(address string) (c *Conn, refused bool) {
	w := p.w
	w.mu.Lock()
	defer w.mu.Unlock()
	l := w.listeners[address]
	if l == nil || l.process.ended || p.ended {
		return nil, true
	}
	there := p.LaneTo(l.process)
	if !there.flows() || w.cuts[[2]string{l.process.host, p.host}] {
		return nil, false
	}
	ours, theirs := p.pair(there, l.address)
	there.send(func() { l.offer(theirs) })
	return ours, false
}

// Pipe returns both ends of a connection from the process to itself.
func (p *Process) Pipe() (client, server net.Conn) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	ours, theirs := p.pair(p.LaneTo(p), &net.TCPAddr{IP: net.ParseIP(p.host)})
	ours.wasReset, theirs.wasReset = p.ended, p.ended
	return ours, theirs
}

// pair returns the ends of a new connection to an address. It requires World.mu.
func (p *Process) pair(there *Lane, to *net.TCPAddr) (ours, theirs *Conn) {
	p.w.ports++
	from := &net.TCPAddr{IP: net.ParseIP(p.host), Port: firstFreePort + p.w.ports%40000}
	ours = newConn(there, from, to)
	theirs = newConn(there.to.LaneTo(p), to, from)
	ours.peer, theirs.peer = theirs, ours
	if p != p.w.outside {
		ours.window = endless
	}
	return ours, theirs
}

// closeSockets wakes all goroutines that use the sockets of an ended process.
func (p *Process) closeSockets() {
	p.w.mu.Lock()
	sockets := slices.Collect(maps.Keys(p.sockets))
	p.w.mu.Unlock()
	for _, c := range sockets {
		c.Abort()
	}
}
