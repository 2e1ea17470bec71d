package amqp091

import (
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
)

// errHeartbeat ends a connection whose client sends nothing any more.
var errHeartbeat = errors.New("missed heartbeats from client")

// heartbeat sends a heartbeat frame when nothing else was sent for half an interval, and ends the
// connection when nothing was received for two intervals. It counts bytes, not frames, because a
// large frame may take more than two intervals to arrive. An idle connection needs only a timer for
// this, not a goroutine. A "beat" is one firing of that timer.
type heartbeat struct {
	mu struct {
		sync.Mutex
		timer *time.Timer // nil unless the heartbeats run
	}
	period         time.Duration // half an interval
	received, sent uint64        // the connection's traffic counters at the last beat; owned by the timer
	quiet          uint8         // beats since something was received; owned by the timer
	isLapin        bool          // see pausesHeartbeats
}

// start starts the heartbeats, unless the handshake disabled them.
func (h *heartbeat) start(c *connection) {
	if h.period == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.mu.timer = time.AfterFunc(pulse.Within(h.period), func() { h.beat(c) })
}

// beat runs on a timer's goroutine. Calls never overlap.
func (h *heartbeat) beat(c *connection) {
	if c.HasLeft() {
		return // Keep the connection: its last publishes may be waiting for an alarm to end.
	}
	stalled := c.Stalled()
	if h.quiet++; h.isAlive(c, stalled) {
		h.quiet = 0
	}
	// Four beats take two heartbeat intervals. Wait for a fifth beat, in case a heartbeat arrives just
	// as the timer fires.
	if h.quiet > 4 {
		if stalled {
			c.GiveUp(errHeartbeat)
		} else {
			c.Abort(errHeartbeat)
		}
		return
	}
	if sent := c.sent.Load(); sent == h.sent {
		c.SendHeartbeat()
	} else {
		h.sent = sent
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.timer != nil {
		h.mu.timer.Reset(pulse.Within(h.period))
	}
}

// socketState is the kernel's view of a socket.
type socketState struct {
	known      bool   // true if the operating system provides the other fields
	unread     uint64 // bytes that have arrived and are not read
	unanswered bool   // the client's host doesn't acknowledge what the broker sends
}

// mayBeFull is the number of unread bytes at which a socket's receive buffer may be full. The number
// is far below Linux's default buffer size of 128 KiB, because small packets waste much of the buffer.
const mayBeFull = 8 << 10

// isAlive reports whether the client gave a sign of life since the last beat.
//
// A connection is stalled while it waits for something inside this broker. A stalled connection
// doesn't read its socket, so bytes count as a sign of life as soon as the kernel receives them.
// Once the socket is full, the client's heartbeats are stuck behind its publishes. The client then
// counts as alive as long as its host acknowledges the broker's heartbeats. This acknowledgement
// also suffices for a client that pauses its heartbeats.
func (h *heartbeat) isAlive(c *connection, stalled bool) bool {
	before := h.received
	h.received = c.reader.Received()
	paused := c.pausesHeartbeats()
	if !stalled && !paused {
		return h.received != before
	}
	s := inspect(c.socket)
	h.received += s.unread
	return h.received != before || !s.known || (paused || s.unread >= mayBeFull) && !s.unanswered
}

// pausesHeartbeats reports whether the client is silent by design. The Rust client lapin writes
// nothing between connection.blocked and connection.unblocked, and RabbitMQ tolerates that. Only
// the product name distinguishes lapin from a client that hangs.
func (c *connection) pausesHeartbeats() bool {
	return c.heartbeat.isLapin && c.BlockState() == messaging.Blocked
}

func (h *heartbeat) stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.timer != nil {
		h.mu.timer.Stop()
		h.mu.timer = nil
	}
}
