package stage

import (
	"context"
	"errors"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
)

// dialTimeout is how long a client waits for a host that doesn't answer.
const dialTimeout = 2 * time.Second

// The ways in which every socket misbehaves.
const (
	hungUpInAFrame Event = "a client hangs up in the middle of a frame"
	stoppedReading Event = "a client stops reading"
	vanished       Event = "a client vanishes without a word"
)

// SocketEvents are the events that sockets count.
var SocketEvents = []Event{hungUpInAFrame, stoppedReading, vanished}

var errHungUp = errors.New("the client has hung up")

// Socket is a client's connection. In the phase Stormy it sometimes stops reading for seconds, or ends in
// the middle of a write. The bytes before that point may still reach the broker.
type Socket struct {
	*world.Conn
	// Broker is the name of the broker at the other end.
	Broker string
	// Record is the connection in the ledger. The socket tells it of its own stalls and ends. The client tells it
	// of the requests and closes of its protocol.
	Record *ledger.Connection

	actor  *Actor
	forget func() bool
}

// Dial connects to a port of a random broker. After a failure it has waited a little, so a loop may
// call it again at once.
func (a *Actor) Dial(port int) (*Socket, error) { return a.DialAt(Pick(a, a.Brokers), port) }

// DialAt is like Dial, for a given broker.
func (a *Actor) DialAt(b Broker, port int) (*Socket, error) {
	ctx, cancel := context.WithTimeout(a.ctx, dialTimeout)
	defer cancel()
	c, err := a.World.Outside().Dial(ctx, b.Address(port))
	if err != nil {
		a.Rest(10*time.Millisecond, 200*time.Millisecond)
		return nil, err
	}
	s := &Socket{Conn: c.(*world.Conn), Broker: b.Name, Record: a.Ledger.Connection(a.Name, b.Name), actor: a}
	s.forget = context.AfterFunc(a.ctx, s.Conn.Abort)
	a.Tell("connects to port %d of %s, from %v", port, b.Name, c.LocalAddr())
	return s, nil
}

// Address returns the address of one of the broker's ports.
func (b Broker) Address(port int) string { return net.JoinHostPort(b.Host, strconv.Itoa(port)) }

// Read implements net.Conn.
func (s *Socket) Read(b []byte) (int, error) {
	if s.actor.Misbehaves(400) {
		s.actor.Reach(stoppedReading)
		s.actor.Tell("stops reading")
		stall := s.actor.Between(100*time.Millisecond, 4*time.Second)
		s.Record.Stalls(s.actor.World.Now() + stall)
		s.actor.Rest(stall, stall)
	}
	return s.noteEnd(s.Conn.Read(b))
}

// noteEnd passes on the result of a read or a write. Any error but a timeout shows that one side has ended the connection.
func (s *Socket) noteEnd(n int, err error) (int, error) {
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		s.Record.Dropped()
	}
	return n, err
}

// Write implements net.Conn.
func (s *Socket) Write(b []byte) (int, error) {
	if len(b) < 2 || !s.actor.Misbehaves(300) {
		return s.noteEnd(s.Conn.Write(b))
	}
	s.actor.Reach(hungUpInAFrame)
	s.actor.cutWrites.Add(1)
	n, _ := s.Conn.Write(b[:1+s.actor.IntN(len(b)-1)])
	s.HangUp()
	return n, errHungUp
}

// HangUp ends the connection without the protocol's handshake: with a close, a reset, or silence. A
// broker notices silence only by heartbeats, so every client must ask for heartbeats of at most 10 s.
func (s *Socket) HangUp() {
	s.forget()
	s.Record.HungUp()
	switch a := s.actor; {
	case a.Misbehaves(6):
		a.Tell("vanishes")
		a.Reach(vanished)
		s.Vanish()
	case a.Chance(2):
		a.Tell("resets its connection")
		s.Abort()
	default:
		a.Tell("closes its socket")
		_ = s.Conn.Close()
	}
}

// Close implements net.Conn.
func (s *Socket) Close() error {
	s.forget()
	s.Record.HungUp()
	return s.Conn.Close()
}
