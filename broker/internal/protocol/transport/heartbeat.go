package transport

import (
	"cmp"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/host/pulse"
)

// errHeartbeat ends a connection whose client sends nothing any more.
var errHeartbeat = errors.New("missed heartbeats from client")

// Heartbeat sends two heartbeats in each interval, and ends the
// connection when nothing was received for two intervals. It counts bytes, not frames, because a
// large frame may take more than two intervals to arrive. An idle connection needs only a timer for
// this, not a goroutine. A "beat" is one firing of that timer.
//
// Other output doesn't replace a heartbeat. The timer can't tell when that output was written, so the gap after it
// could last a whole interval, and some clients give up after one.
type Heartbeat struct {
	// Out and In are the intervals of the broker's and of the client's heartbeats; 0 for none.
	Out, In time.Duration
	// MaxSilence, if set, replaces the two intervals by an exact time. It costs a look at the clock for each read.
	MaxSilence time.Duration
	// PausesWhileBlocked says that the client sends nothing, by design, while an alarm blocks it.
	PausesWhileBlocked bool
	// PausesWhileStalled says that the heartbeats which the broker sends during a stall may silence the client.
	PausesWhileStalled bool
	// OnSilence ends the connection of a silent client. If it is nil, the socket is just closed.
	OnSilence func()

	began     time.Time
	heard     time.Duration // the last sign of life, since began; owned by the timer
	readAt    atomic.Int64  // the last call of noteRead that had new bytes, since began
	read      atomic.Uint64 // the bytes that were received by then
	quiet     uint32        // beats since something was received; owned by the timer
	received  uint64        // the socket's input at the last beat; owned by the timer
	sinceSent time.Duration // the periods since the last heartbeat; owned by the timer
	mu        struct {
		sync.Mutex
		timer *time.Timer // nil unless the heartbeats run
	}
}

// period returns the time between beats: half of the shorter interval.
func (h *Heartbeat) period() time.Duration { return min(cmp.Or(h.Out, h.In), cmp.Or(h.In, h.Out)) / 2 }

// Start starts the heartbeats, unless both intervals are 0.
func (h *Heartbeat) Start(c *messaging.Connection, s *Socket) {
	if h.period() == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.began = time.Now()
	h.noteRead(s.Input.Received())
	h.mu.timer = time.AfterFunc(pulse.Within(h.period()), func() { h.beat(c, s) })
}

// beat runs on a timer's goroutine. Calls never overlap.
func (h *Heartbeat) beat(c *messaging.Connection, s *Socket) {
	if c.HasLeft() {
		return // Keep the connection: its last publishes may be waiting for an alarm to end.
	}
	stalled := c.Stalled()
	h.quiet++
	if h.In == 0 || h.isAlive(c, s, stalled) {
		h.quiet = 0
	}
	next, isSilent := h.nextBeat(stalled)
	if isSilent {
		switch {
		case stalled:
			c.GiveUp(errHeartbeat)
		case h.OnSilence != nil:
			h.OnSilence()
		default:
			c.Abort(errHeartbeat)
		}
		return
	}
	h.sinceSent += h.period()
	if h.Out > 0 && h.sinceSent+h.period() > h.Out/2 { // The next beat would be too late.
		h.sinceSent = 0
		c.SendHeartbeat()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.timer != nil {
		h.mu.timer.Reset(next)
	}
}

// noteRead takes the number of all bytes that the reader has got. Only the goroutine that calls Start may call it.
func (h *Heartbeat) noteRead(received uint64) {
	if h.MaxSilence > 0 && received != h.read.Load() {
		h.readAt.Store(int64(time.Since(h.began)))
		h.read.Store(received)
	}
}

// nextBeat returns the time until the next beat, and reports whether the client has been silent for too long.
func (h *Heartbeat) nextBeat(stalled bool) (next time.Duration, isSilent bool) {
	next = pulse.Within(h.period())
	if h.MaxSilence == 0 {
		// Wait for one beat more than two intervals, in case a heartbeat arrives just as the timer fires.
		return next, time.Duration(h.quiet)*h.period() > 2*h.In
	}
	now := time.Since(h.began)
	switch {
	case h.quiet > 0:
	case stalled: // The stall may last until just before the next beat.
		h.heard = now + next
	case h.read.Load() != h.received: // The sign of life was no read with a known time.
		h.heard = now
	default:
		h.heard = max(h.heard, time.Duration(h.readAt.Load()))
	}
	// A pause of this process is not the client's silence, so each beat counts for at most one period.
	h.heard = max(h.heard, now-time.Duration(h.quiet+1)*h.period())
	left := h.heard + h.MaxSilence - now
	return min(next, left), left <= 0
}

// socketState is the kernel's view of a socket.
type socketState struct {
	known      bool   // true if the operating system provides the other fields
	arrived    uint64 // all bytes that the kernel has received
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
func (h *Heartbeat) isAlive(c *messaging.Connection, socket *Socket, stalled bool) bool {
	before := h.received
	h.received = socket.Input.Received()
	paused := (h.PausesWhileBlocked && c.BlockState() == messaging.Blocked) || (h.PausesWhileStalled && stalled)
	if !stalled && !paused {
		return h.received != before
	}
	s := inspect(socket.Conn)
	h.received += s.unread
	if socket.Web != nil {
		h.received += socket.Web.readAhead.Load()
	}
	return h.received != before || !s.known || ((paused || s.unread >= mayBeFull) && !s.unanswered)
}

// Stop ends the heartbeats.
func (h *Heartbeat) Stop() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.mu.timer != nil {
		h.mu.timer.Stop()
		h.mu.timer = nil
	}
}
