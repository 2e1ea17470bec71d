// Package proxy is the TCP proxy of all tests. It stands in for a network that can break, stall or
// lose bytes, in each direction by itself.
package proxy

import (
	"io"
	"net"
	"sync"
	"testing"
)

// Mode says how a proxy treats the bytes of one direction.
type Mode string

const (
	// Passes forwards all bytes.
	Passes Mode = "passes"
	// Broken resets connections, also new ones. Setting it for one direction breaks both.
	Broken Mode = "broken"
	// Silent simulates a network that loses every packet without reporting an error. Buffers fill up. As
	// with TCP, the data arrives once the mode is Passes again, if the connection is still open.
	Silent Mode = "silent"
	// Drops discards the bytes. The sender never blocks, and the receiver's stream has a hole afterwards.
	Drops Mode = "drops"
	// Narrow simulates a network with a wrong MTU. A connection passes bytes until more than narrowMTU
	// arrive at once, and is Silent from then on.
	Narrow Mode = "narrow"
)

const narrowMTU = 1400

// The two directions of a connection.
const (
	toTarget = iota
	fromTarget
)

// Proxy forwards the connections that it accepts to one address. Any goroutine may call its methods.
type Proxy struct {
	listener net.Listener
	target   string
	running  sync.WaitGroup
	changed  sync.Cond // signals a change of mu.modes or mu.conns
	mu       struct {
		sync.Mutex
		modes          [2]Mode           // by direction. Invariant: both are Broken, or neither
		conns          map[net.Conn]bool // the open connections, to both sides
		rewrite        func(io.Reader) io.Reader
		rewriteAnswers func(io.Reader) io.Reader
		records        bool
		recordings     []*Recording
	}
}

// Start starts a proxy on a free port of 127.0.0.1, and closes it when the test ends.
func Start(t testing.TB, target string) *Proxy {
	t.Helper()
	p, err := Listen("127.0.0.1", target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Listen starts a proxy on a free port of host. The caller must close it.
func Listen(host, target string) (*Proxy, error) {
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	if err != nil {
		return nil, err
	}
	p := &Proxy{listener: l, target: target}
	p.changed.L, p.mu.modes, p.mu.conns = &p.mu, [2]Mode{Passes, Passes}, map[net.Conn]bool{}
	p.running.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			p.running.Go(func() { p.serve(near) })
		}
	})
	return p, nil
}

// Address returns the address to dial instead of the target.
func (p *Proxy) Address() string { return p.listener.Addr().String() }

// Set changes the modes of both directions: to the target (there) and from the target (back).
func (p *Proxy) Set(there, back Mode) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if there == Broken || back == Broken {
		there, back = Broken, Broken
		for c := range p.mu.conns {
			reset(c)
		}
		clear(p.mu.conns)
	}
	p.mu.modes = [2]Mode{there, back}
	p.changed.Broadcast()
}

// Break resets all connections, and resets new ones until Heal.
func (p *Proxy) Break() { p.Set(Broken, Broken) }

// Heal lets all bytes pass.
func (p *Proxy) Heal() { p.Set(Passes, Passes) }

// Cut resets all connections, with the bytes that they hold back, and lets new connections pass.
func (p *Proxy) Cut() {
	p.Break()
	p.Heal()
}

// Rewrite makes later connections pass their bytes for the target through a reader.
func (p *Proxy) Rewrite(through func(sent io.Reader) io.Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.rewrite = through
}

// RewriteAnswers is like Rewrite, for the bytes from the target.
func (p *Proxy) RewriteAnswers(through func(received io.Reader) io.Reader) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.rewriteAnswers = through
}

// Close ends the proxy and waits for its goroutines. No other method may run at the same time.
func (p *Proxy) Close() {
	p.listener.Close()
	p.Break()
	p.running.Wait()
}

// serve forwards one connection. While the way to the target is silent, it waits, as a SYN would.
func (p *Proxy) serve(near net.Conn) {
	defer p.remove(near)
	if !p.add(near) || p.await(near, toTarget, 0) == Broken {
		return
	}
	far, err := net.Dial("tcp", p.target)
	if err != nil || !p.add(far) {
		return
	}
	p.mu.Lock()
	rewrite, rewriteAnswers := p.mu.rewrite, p.mu.rewriteAnswers
	p.mu.Unlock()
	sent, received := p.recorded(near, far)
	if rewrite != nil {
		sent = rewrite(sent)
	}
	if rewriteAnswers != nil {
		received = rewriteAnswers(received)
	}
	p.running.Go(func() { p.carry(received, far, near, fromTarget) })
	p.carry(sent, near, far, toTarget)
}

// carry copies the bytes that r reads from one connection to the other. If either ends, it closes both.
func (p *Proxy) carry(r io.Reader, from, to net.Conn, direction int) {
	defer p.remove(from)
	defer p.remove(to)
	for b := make([]byte, 64<<10); ; {
		n, err := r.Read(b)
		if err != nil {
			return
		}
		switch p.await(from, direction, n) {
		case Broken:
			return
		case Passes, Narrow:
			if _, err := to.Write(b[:n]); err != nil {
				return
			}
		}
	}
}

// await waits while a direction holds back so many bytes, and returns its mode. It returns Broken once c is closed.
func (p *Proxy) await(c net.Conn, direction, size int) Mode {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; p.mu.conns[c]; p.changed.Wait() {
		if mode := p.mu.modes[direction]; mode != Silent && (mode != Narrow || size <= narrowMTU) {
			return mode
		}
	}
	return Broken
}

// add registers a connection. If the proxy is broken, add resets the connection and returns false.
func (p *Proxy) add(c net.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.mu.modes[toTarget] == Broken {
		reset(c)
		return false
	}
	p.mu.conns[c] = true
	return true
}

func (p *Proxy) remove(c net.Conn) {
	c.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.mu.conns, c)
	p.changed.Broadcast()
}

// reset closes a connection with a RST.
func reset(c net.Conn) {
	_ = c.(*net.TCPConn).SetLinger(0) // If this fails, the connection is still closed below.
	c.Close()
}
