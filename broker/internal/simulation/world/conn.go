package world

import (
	"bytes"
	"io"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// window is how many bytes a socket may send that its peer has not read. It is small, so that a reader
// that stalls blocks the writer soon.
const window = 64 << 10

// endless is the window of a broker's own clients, which are its links. Their library holds a sync.Mutex
// while it writes, so a write that waits would stop the bubble's clock at the next heartbeat.
const endless = math.MaxInt

// Conn is one end of a TCP connection. Only its own process may use it.
type Conn struct {
	out           *Lane
	peer          *Conn // Only functions that c.out carries may touch it.
	local, remote *net.TCPAddr
	window        int

	mu       sync.Mutex
	changed  sync.Cond
	received bytes.Buffer
	consumed int // bytes that were read, but not yet reported to the peer
	unread   int // bytes that were sent, and that the peer has not reported as read
	writing  bool

	closed, closedWrite, peerClosed, wasReset, vanished bool
	readDeadline, writeDeadline                         deadline
}

type deadline struct {
	at    time.Time
	timer *time.Timer
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }

// newConn requires World.mu.
func newConn(out *Lane, local, remote *net.TCPAddr) *Conn {
	c := &Conn{out: out, local: local, remote: remote, window: window}
	c.changed.L = &c.mu
	out.refused = c.reset
	out.from.sockets[c] = struct{}{}
	return c
}

// Read implements net.Conn. Like Linux, it returns the bytes that arrived before a reset.
func (c *Conn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed:
			return 0, c.failure("read", net.ErrClosed)
		case c.readDeadline.passed():
			return 0, c.failure("read", os.ErrDeadlineExceeded)
		case c.received.Len() > 0:
			n, err := c.received.Read(b)
			c.consume(n)
			return n, err
		case c.peerClosed:
			return 0, io.EOF
		case c.wasReset:
			return 0, c.failure("read", syscall.ECONNRESET)
		}
		c.changed.Wait()
	}
}

// consume opens the peer's window.
func (c *Conn) consume(n int) {
	c.consumed += n
	if c.consumed < window/4 {
		return
	}
	read, peer := c.consumed, c.peer
	c.consumed = 0
	c.out.Send(func() { peer.change(func() { peer.unread -= read }) })
}

// Write implements net.Conn. It sometimes splits the bytes, so that the peer reads parts of frames.
func (c *Conn) Write(b []byte) (written int, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.writing { // Concurrent writes don't mix.
		c.changed.Wait()
	}
	c.writing = true
	defer c.changed.Broadcast()
	for written < len(b) {
		err = c.awaitWindow()
		if err != nil {
			break
		}
		n := min(len(b)-written, c.window-c.unread)
		if rand.IntN(8) == 0 {
			n = 1 + rand.IntN(n)
		}
		segment := bytes.Clone(b[written : written+n])
		c.out.Send(func() { c.peer.receive(segment) })
		c.unread += n
		written += n
	}
	c.writing = false
	return written, err
}

func (c *Conn) awaitWindow() error {
	for {
		switch {
		case c.closed:
			return c.failure("write", net.ErrClosed)
		case c.writeDeadline.passed():
			return c.failure("write", os.ErrDeadlineExceeded)
		case c.wasReset, c.closedWrite:
			return c.failure("write", syscall.EPIPE)
		case c.unread < c.window:
			return nil
		}
		c.changed.Wait()
	}
}

func (c *Conn) receive(segment []byte) {
	c.change(func() {
		switch {
		case c.vanished:
		case c.closed:
			c.out.Send(c.peer.reset)
		default:
			c.received.Write(segment)
		}
	})
}

func (c *Conn) reset() { c.change(func() { c.wasReset = true }) }

func (c *Conn) receiveEnd() { c.change(func() { c.peerClosed = true }) }

// CloseWrite ends the sending direction.
func (c *Conn) CloseWrite() error {
	c.change(func() {
		if !c.closed && !c.closedWrite {
			c.out.Send(c.peer.receiveEnd)
		}
		c.closedWrite = true
	})
	return nil
}

// Close implements net.Conn. If bytes are unread, it resets the connection, as TCP does.
func (c *Conn) Close() error {
	c.close(func() {
		if c.received.Len() > 0 {
			c.out.Send(c.peer.reset)
		} else {
			c.out.Send(c.peer.receiveEnd)
		}
	})
	return nil
}

// Abort drops the bytes in flight, and resets the connection.
func (c *Conn) Abort() {
	c.close(func() {
		c.out.Clear()
		c.out.Send(c.peer.reset)
	})
}

// Vanish closes this end, and never tells the peer. That is how a device loses its radio.
func (c *Conn) Vanish() { c.close(func() { c.vanished = true }) }

func (c *Conn) close(tellPeer func()) {
	c.change(func() {
		if !c.closed {
			tellPeer()
		}
		c.closed = true
		c.received = bytes.Buffer{}
		c.set(&c.readDeadline, time.Time{})
		c.set(&c.writeDeadline, time.Time{})
	})
	p := c.out.from
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	delete(p.sockets, c)
}

// LocalAddr implements net.Conn.
func (c *Conn) LocalAddr() net.Addr { return c.local }

// RemoteAddr implements net.Conn.
func (c *Conn) RemoteAddr() net.Addr { return c.remote }

// SetDeadline implements net.Conn.
func (c *Conn) SetDeadline(at time.Time) error {
	c.change(func() {
		c.set(&c.readDeadline, at)
		c.set(&c.writeDeadline, at)
	})
	return nil
}

// SetReadDeadline implements net.Conn.
func (c *Conn) SetReadDeadline(at time.Time) error {
	c.change(func() { c.set(&c.readDeadline, at) })
	return nil
}

// SetWriteDeadline implements net.Conn.
func (c *Conn) SetWriteDeadline(at time.Time) error {
	c.change(func() { c.set(&c.writeDeadline, at) })
	return nil
}

func (c *Conn) set(d *deadline, at time.Time) {
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: at}
	if !at.IsZero() && !c.closed {
		d.timer = time.AfterFunc(time.Until(at), func() { c.change(func() {}) })
	}
}

// change calls do under the lock, and wakes the readers and writers.
func (c *Conn) change(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	c.changed.Broadcast()
}

func (c *Conn) failure(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.local, Addr: c.remote, Err: err}
}
