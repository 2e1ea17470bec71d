package transport

import (
	"log/slog"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

const (
	// NoticeTime is how long a client may keep sending after the broker's close. Then the broker closes
	// the socket, so that a client notices the close even if it never reads.
	NoticeTime = time.Second
	// MaxLateBytes bounds the late publishes that nothing else slows down: those during NoticeTime, and those
	// between the last acks of a client that has left. Groups apply no back-pressure to either.
	MaxLateBytes = 256 << 10
)

// Next says what the reader is about to handle.
type Next uint8

const (
	// Request needs a client that still waits for the answer.
	Request Next = iota
	// Message is a publish, or a piece of one.
	Message
	// Settlement counts even if its client has left: an ack, for example. So does a wait for more input.
	Settlement
)

// Ending guides the reader of a connection that ends while its socket may still hold input. It has two duties:
//
//   - It releases the client's resources at once, so that other clients get its unacked messages. Only the acks
//     of a client that has left come first, because the release would requeue their messages.
//   - It lets the reader go on for the late publishes, which are those without confirms. Their sender would
//     never learn of a loss.
//
// The connection's state says how long the reader goes on:
//
//	Closing     the broker has closed     for NoticeTime, and for MaxLateBytes
//	Abandoned   the client has left       to the end of the input, unless the socket is evicted
//
// The reader owns an Ending, and calls Start before any other method.
type Ending struct {
	// OnRelease, unless it is nil, runs once after the release, so that the protocol can forget its channels.
	OnRelease func()

	server   *Server
	conn     *messaging.Connection
	socket   *Socket
	log      *slog.Logger
	patience time.Duration

	released  time.Time // zero until Release has released the client's resources
	lateBytes int       // see MaxLateBytes
}

// Start ties the Ending to an open connection. Patience is how long a read may wait for a client that the broker
// has closed, counted from the release.
func (e *Ending) Start(s *Server, c *messaging.Connection, socket *Socket, log *slog.Logger, patience time.Duration) {
	e.server = s
	e.conn = c
	e.socket = socket
	e.log = log
	e.patience = patience
}

// Pause waits while the client must not be served. The reader calls it if Connection.MustPause says so, before it
// handles the next input, whose size is in bytes. If the client leaves meanwhile, Pause releases its resources,
// unless that input must come first.
func (e *Ending) Pause(next Next, size int) {
	e.conn.Pause(func() bool { return e.precedesRelease(next, size) }, e.abandon)
}

// precedesRelease reports whether the input of a client that has left is handled before the release.
func (e *Ending) precedesRelease(next Next, size int) bool {
	switch next {
	case Settlement:
		return true
	case Message: // A few may stand between the acks. They must not pass an alarm.
		e.lateBytes += size
		return e.conn.BlockState() == messaging.NoAlarm && e.lateBytes <= MaxLateBytes
	}
	return false // A request could no longer wait for other brokers.
}

// abandon releases the resources of a client that has left before all its input was read.
func (e *Ending) abandon() {
	e.server.Abandon(e.socket, e.conn, e.log)
	e.Release()
}

// Release releases the client's resources, unless the connection is still running or they are released already.
// The reader must call it before it takes a late publish: the release decides which channels take any, and
// starts NoticeTime.
func (e *Ending) Release() {
	if e.conn.State() == messaging.Running || !e.released.IsZero() {
		return
	}
	e.conn.Release()
	if e.OnRelease != nil {
		e.OnRelease()
	}
	e.released = time.Now()
	e.resetDeadline()
}

// CountLate counts late input, and reports whether the reader may take it. REQUIRES: Release was called.
func (e *Ending) CountLate(size int) (fits bool) {
	if e.conn.State() != messaging.Closing {
		return true
	}
	e.lateBytes += size
	return e.lateBytes <= MaxLateBytes
}

// IsClosedFor reports whether the broker has closed the connection, and has released the client's resources at
// least the given time ago.
func (e *Ending) IsClosedFor(d time.Duration) bool {
	return e.isClosed() && time.Since(e.released) >= d
}

func (e *Ending) isClosed() bool { return e.conn.State() == messaging.Closing && !e.released.IsZero() }

// Interrupted handles a read that has passed its deadline, which is how Socket.Interrupt wakes the reader.
// The reader must call Release before it reads again, because the interrupt may have announced the close.
func (e *Ending) Interrupted() {
	e.resetDeadline()
	if e.conn.State() == messaging.Running {
		e.conn.Attend()
	}
}

// resetDeadline takes back an interrupt. Only a client that the broker has closed keeps a deadline.
func (e *Ending) resetDeadline() {
	var deadline time.Time
	if e.isClosed() {
		deadline = e.released.Add(e.patience)
	}
	e.socket.Conn.SetReadDeadline(deadline)
}
