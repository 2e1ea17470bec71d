package testcluster

import (
	"net"
	"sync"
)

// Mode says how a wire (a TCP proxy between two brokers) treats the bytes of one direction.
type Mode uint8

const (
	// Passes forwards all bytes.
	Passes Mode = iota
	// Broken resets connections and refuses new ones. Setting it for one direction breaks both.
	Broken
	// Silent simulates a network that loses every packet without reporting an error. As with TCP, the
	// data arrives once the mode is Passes again, if the connection is still open.
	Silent
)

// Wire is a TCP proxy from one broker to another broker's backbone or AMQP address. It carries both
// directions of the connections that the first broker dials.
type Wire struct {
	listener net.Listener
	target   string
	wait     sync.WaitGroup
	mu       struct {
		sync.Mutex
		changed chan struct{} // closed at every change
		closed  bool
		there   Mode // from the dialer to the target
		back    Mode
		conns   map[net.Conn]bool
	}
}

// NewWire listens on a free port of host, and forwards connections to the target address.
func NewWire(host, target string) (*Wire, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	w := &Wire{listener: l, target: target}
	w.mu.conns = make(map[net.Conn]bool)
	w.mu.changed = make(chan struct{})
	w.wait.Go(w.accept)
	return w, nil
}

// Address returns the address to dial instead of the target.
func (w *Wire) Address() string { return w.listener.Addr().String() }

func (w *Wire) accept() {
	for {
		from, err := w.listener.Accept()
		if err != nil {
			return
		}
		w.wait.Go(func() { w.join(from) })
	}
}

// join proxies a connection. While the wire is silent, a new connection waits, as its SYN would.
func (w *Wire) join(from net.Conn) {
	if !w.add(from) {
		return
	}
	defer w.remove(from)
	if !w.passes(true) {
		return
	}
	to, err := net.Dial("tcp", w.target)
	if err != nil || !w.add(to) {
		return
	}
	defer w.remove(to)
	var both sync.WaitGroup
	both.Go(func() { w.carry(from, to, true) })
	both.Go(func() { w.carry(to, from, false) })
	both.Wait()
}

// add registers a connection. If the wire is closed or broken, add resets the connection and returns
// false.
func (w *Wire) add(c net.Conn) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.mu.closed || w.mu.there == Broken || w.mu.back == Broken {
		reset(c)
		return false
	}
	w.mu.conns[c] = true
	return true
}

func (w *Wire) remove(c net.Conn) {
	w.mu.Lock()
	delete(w.mu.conns, c)
	w.mu.Unlock()
	c.Close()
}

// passes waits until a direction lets bytes through. It returns false if the wire breaks instead.
func (w *Wire) passes(there bool) bool {
	for {
		w.mu.Lock()
		mode, changed := w.mu.back, w.mu.changed
		if there {
			mode = w.mu.there
		}
		closed := w.mu.closed
		w.mu.Unlock()
		if closed || mode == Broken {
			return false
		}
		if mode == Passes {
			return true
		}
		<-changed
	}
}

// carry copies the data of one direction until either end closes. It holds the data back while the
// wire is silent.
func (w *Wire) carry(from, to net.Conn, there bool) {
	defer from.Close()
	defer to.Close()
	b := make([]byte, 64<<10)
	for {
		n, err := from.Read(b)
		if err != nil {
			return
		}
		if !w.passes(there) {
			return
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// Set changes the modes of both directions: to the target (there) and from the target (back).
func (w *Wire) Set(there, back Mode) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.there, w.mu.back = there, back
	w.announce()
	if there == Broken || back == Broken {
		w.reset()
	}
}

// announce wakes the goroutines that wait for a change. REQUIRES: mu held.
func (w *Wire) announce() {
	close(w.mu.changed)
	w.mu.changed = make(chan struct{})
}

// reset resets all connections. REQUIRES: mu held.
func (w *Wire) reset() {
	for c := range w.mu.conns {
		reset(c)
	}
}

// reset closes a connection with a RST.
func reset(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // If this fails, the connection is still closed below.
	}
	c.Close()
}

// Close ends the wire and waits for its goroutines.
func (w *Wire) Close() {
	w.listener.Close()
	w.mu.Lock()
	w.mu.closed = true
	w.announce()
	w.reset()
	w.mu.Unlock()
	w.wait.Wait()
}
