package backbone

import (
	"errors"
	"fmt"
)

// Class is a kind of traffic, with its own NATS account and connections.
type Class uint8

// The classes. Beats carries small, urgent messages: leaders' heartbeats, election messages and the
// backbone's own keepalives (hellos). Replication carries the logs. Gateway carries submissions and
// deliveries. Transfer carries catch-up data for lagging mirrors, which can be gigabytes and must
// not delay other traffic.
const (
	Beats Class = iota
	Replication
	Gateway
	Transfer
	classes = 4
)

var classNames = [classes]string{"beats", "replication", "gateway", "transfer"}

// String returns the class's name as used in subjects, accounts and log lines.
func (c Class) String() string {
	if c < classes {
		return classNames[c]
	}
	return fmt.Sprintf("class(%d)", uint8(c))
}

// Handler receives messages, and events about lanes and peers. Its methods run on the backbone's
// goroutines, concurrently for different classes and peers. They must only enqueue work, because a
// blocked method stalls its whole class. They may call Send, SendLane, Consumed and Reopen, but not
// Leave or Close. The handler owns each payload.
type Handler interface {
	// Datagram delivers one payload that the peer passed to Send or Broadcast.
	Datagram(c Class, from string, payload []byte)
	// Message delivers the next message on the lane from a peer, in the order of the peer's SendLane
	// calls. The handler must call Backbone.Consumed for each message.
	Message(c Class, from string, payload []byte)
	// LaneReset reports that an incoming lane has restarted with a new generation, so messages may be
	// missing at this point in the stream. It runs on the goroutine that calls Message.
	LaneReset(c Class, from string)
	// LaneBroken reports that messages already passed to SendLane for the peer may have been lost. The
	// loss may begin at any point in the stream, and include all later messages.
	LaneBroken(c Class, to string)
	// LaneWritable reports that half of a lane's window is free again, after the lane refused a
	// message with ErrFull.
	LaneWritable(c Class, to string)
	// PeerUp says that this broker and a peer hear each other. PeerUp and PeerDown are
	// called on one goroutine for all peers.
	PeerUp(name string, incarnation uint64)
	// PeerDown says that a peer has announced that it is stopping, that the route to it is lost, or that
	// it was silent for Config.Silence. The peer's lanes are already broken when PeerDown is called.
	PeerDown(name string)
}

// Errors of Send and SendLane.
var (
	// ErrFull is returned when the receiver has not consumed enough earlier messages. LaneWritable
	// signals when to retry.
	ErrFull = errors.New("backbone: the connection to the other broker is full")
	// ErrDown is returned when the peer is not up.
	ErrDown = errors.New("backbone: peer is down")
	// ErrHeld is returned for a broken lane until Reopen is called (Config.HoldBroken).
	ErrHeld = errors.New("backbone: the connection to the other broker is broken and not reopened")
	// errTooLarge is returned for a message larger than Config.MaxMessage, or a datagram larger than
	// MaxPayload.
	errTooLarge = errors.New("backbone: message is too large")
	// errUnknownPeer is returned for an unknown name, and for this broker's own name.
	errUnknownPeer = errors.New("backbone: unknown peer")
	// ErrClosed is returned after Leave or Close.
	ErrClosed = errors.New("backbone: closed")
)

// Refusal is one recipient whose lane did not take a message.
type Refusal struct {
	To  string
	Err error
}

// SendError lists the recipients that did not get a message; all others did. errors.Is matches the
// error of any refusal.
type SendError struct{ Refusals []Refusal }

// Error names each recipient that did not get the message.
func (e *SendError) Error() string {
	s := "backbone: not sent"
	for _, r := range e.Refusals {
		s += fmt.Sprintf("; to %s: %v", r.To, r.Err)
	}
	return s
}

// Unwrap returns the errors of all refusals.
func (e *SendError) Unwrap() []error {
	errs := make([]error, len(e.Refusals))
	for i, r := range e.Refusals {
		errs[i] = r.Err
	}
	return errs
}
