package mirrormqtest

import (
	"net"
	"sync"
	"time"
)

// condition says what a broker's connections do. Of the two ends of a connection, the higher value counts.
type condition int

const (
	running condition = iota // they pass all bytes
	paused                   // they hold all bytes back, and also their end
	killed                   // they are closed
)

// redialPause is the time between two attempts to reach a broker that is starting.
const redialPause = 5 * time.Millisecond

// network carries all connections to and between the brokers of a cluster. A goroutine can be neither stopped nor
// killed, so a fault acts on the broker's connections. To the clients and the other brokers, that looks the same.
type network struct {
	relaying sync.WaitGroup
	changed  sync.Cond // signals a change of mu.conditions

	mu struct {
		sync.Mutex
		conditions map[string]condition // by broker
		listeners  []net.Listener
		sockets    map[net.Conn]wire // the open sockets, on both sides of the wires
	}
}

// wire leads to one port of a broker.
type wire struct {
	from, to string // the brokers' names; from is "" for clients
	target   string // the port's address
}

func newNetwork() *network {
	n := &network{}
	n.changed.L = &n.mu
	n.mu.conditions, n.mu.sockets = map[string]condition{}, map[net.Conn]wire{}
	return n
}

// lay returns the address to dial instead of the wire's target.
func (n *network) lay(w wire) (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.listeners = append(n.mu.listeners, l)
	n.relaying.Go(func() {
		for near, err := l.Accept(); err == nil; near, err = l.Accept() {
			n.relaying.Go(func() { n.relay(w, near) })
		}
	})
	return l.Addr().String(), nil
}

func (n *network) conditionOf(broker string) condition {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.conditions[broker]
}

func (n *network) set(broker string, to condition) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.conditions[broker] = to
	for socket, w := range n.mu.sockets {
		if n.conditionAt(w) == killed {
			socket.Close()
			delete(n.mu.sockets, socket)
		}
	}
	n.changed.Broadcast()
}

// conditionAt returns what a wire's connections do. REQUIRES: mu held.
func (n *network) conditionAt(w wire) condition {
	return max(n.mu.conditions[w.from], n.mu.conditions[w.to])
}

// close ends all wires. REQUIRES: all brokers are killed.
func (n *network) close() {
	n.mu.Lock()
	for _, l := range n.mu.listeners {
		l.Close()
	}
	n.mu.Unlock()
	n.relaying.Wait()
}

// relay serves one connection.
func (n *network) relay(w wire, near net.Conn) {
	defer n.remove(near)
	if !n.add(near, w) {
		return
	}
	far := n.dial(w, near)
	if far == nil {
		return
	}
	defer n.remove(far)
	if n.add(far, w) {
		var back sync.WaitGroup
		back.Go(func() { n.carry(far, near) })
		n.carry(near, far)
		back.Wait()
	}
}

// dial returns nil if the target refuses. A broker would try again only after a second, so its wire keeps trying.
func (n *network) dial(w wire, near net.Conn) net.Conn {
	for n.await(near) {
		far, err := net.Dial("tcp", w.target)
		if err == nil {
			return far
		}
		if w.from == "" {
			break
		}
		time.Sleep(redialPause)
	}
	return nil
}

// carry copies one direction of a connection, and then its end.
func (n *network) carry(from, to net.Conn) {
	defer to.(*net.TCPConn).CloseWrite()
	buffer := make([]byte, 32<<10)
	for {
		size, err := from.Read(buffer)
		if !n.await(from) || err != nil {
			return
		}
		if _, err := to.Write(buffer[:size]); err != nil {
			return
		}
	}
}

// await waits while a socket's wire is paused. It returns false if the socket was closed.
func (n *network) await(socket net.Conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		w, isOpen := n.mu.sockets[socket]
		if !isOpen || n.conditionAt(w) == running {
			return isOpen
		}
		n.changed.Wait()
	}
}

// add registers a socket, unless an end of its wire is killed.
func (n *network) add(socket net.Conn, w wire) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.conditionAt(w) == killed {
		return false
	}
	n.mu.sockets[socket] = w
	return true
}

func (n *network) remove(socket net.Conn) {
	socket.Close()
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.mu.sockets, socket)
}
