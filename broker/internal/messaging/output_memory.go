package messaging

import (
	"errors"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// A client that stops reading keeps the output that the broker has encoded for it. Other clients can't wait for
// that memory, because it may never be freed. The budget Output limits this memory for all clients together, and
// takes effect in steps:
//
//  1. Beyond a quarter of the budget, all writers go on with narrow buffers, and send bodies in small pieces.
//  2. Beyond the whole budget, a message with large headers waits, because headers can't be sent in pieces.
//  3. While the budget stays exceeded, the broker ends each connection whose client reads nothing for quietTime.

// width says how much output a writer collects before it writes to the socket. There are two widths: wide is the
// normal one, and narrow saves memory. All sizes are in bytes.
type width struct {
	write   int // the buffer is written once it holds this much; a body of this size or more is sent in pieces
	piece   int // the most that Sink.AppendPiece may take at once
	buffer  int // a new buffer's capacity; one that has grown to twice as much is not reused
	buffers sync.Pool
}

// MaxWrite is the highest result of Connection.WriteSize.
const MaxWrite = 64 << 10

var (
	wide   = &width{write: MaxWrite, piece: 128 << 10, buffer: 136 << 10}
	narrow = &width{write: 4 << 10, piece: 8 << 10, buffer: 14 << 10}
)

func (w *width) takeBuffer() *[]byte {
	if pooled, has := w.buffers.Get().(*[]byte); has {
		return pooled
	}
	return new(make([]byte, 0, w.buffer))
}

func (w *width) giveBuffer(b *[]byte) {
	if cap(*b) >= w.buffer && cap(*b) < 2*w.buffer {
		w.buffers.Put(b)
	}
}

// width returns the width for new output.
func (h *heldMemory) width() *width {
	if h.Output.Used() > h.Output.Limit/4 {
		return narrow
	}
	return wide
}

// WriteSize returns how many bytes of messages a protocol may encode ahead of its socket now. Safe from any goroutine.
func (c *Connection) WriteSize() int { return c.service.held.width().write }

// HoldOutput adds n bytes to the messages that a protocol keeps for its client; n may be negative. The sum
// must return to 0. Safe from any goroutine, but not from a callback of type Encode.
func (c *Connection) HoldOutput(n int) {
	c.holding.output.Add(int64(n))
	c.service.holdOutput(n)
}

// HasRoomForHeaders reports whether a protocol may encode headers of so many bytes now. Safe from any goroutine.
func (c *Connection) HasRoomForHeaders(size int) bool {
	return size < narrow.write || c.service.held.Output.HasRoom()
}

// AfterRoomForHeaders runs f in a goroutine of its own, once large headers have room. Safe from any goroutine.
func (c *Connection) AfterRoomForHeaders(f func()) { c.service.held.Output.AfterRoom(f) }

// holdOutput adds n bytes to the budget Output. If that is exceeded, it schedules closeNonReaders.
func (s *Service) holdOutput(n int) {
	memory := &s.held.Output
	memory.Add(int64(n))
	memory.WakeNext()
	if !memory.HasRoom() && s.held.isOutputWatched.CompareAndSwap(false, true) {
		time.AfterFunc(watchInterval, s.closeNonReaders)
	}
}

var errNotReading = errors.New("client has stopped reading, and the memory of its output is needed")

// closeNonReaders ends the connections whose clients have stopped reading. It runs every
// watchInterval while the budget Output is exceeded.
func (s *Service) closeNonReaders() {
	now := time.Now()
	for _, c := range s.connections.list() {
		if c.holding.writeBlockedFor(now) >= quietTime && !s.held.Output.HasRoom() {
			c.GiveUp(errNotReading) // The client wouldn't read the reason.
		}
	}
	s.held.isOutputWatched.Store(false)
	// Schedule the next run, if the budget is still exceeded.
	s.holdOutput(0)
}

// lacksRoomForHeaders reports whether a delivery must wait, because its headers are large and the budget Output is used
// up. The writer never waits while its protocol keeps messages (HoldOutput). Their memory is freed only when this
// writer sends them, so the writer might wait for itself. The broker's own connections don't wait either.
func (w *writer) lacksRoomForHeaders(d *delivery, content *entry.Content) bool {
	// If the protocol has encoded the whole message as one body, the headers go in pieces with it.
	areLarge := len(content.Properties)+len(content.Sections) >= narrow.write && !d.isEncoded(content)
	return areLarge && !w.service.held.Output.HasRoom() && w.holding.output.Load() == 0 && !w.client.inProcess
}

// awaitOutputRoom frees all of the writer's memory, and waits until the output is within its limit. It sends
// heartbeats meanwhile. goesOn is false if the connection ends first.
func (w *writer) awaitOutputRoom() (goesOn bool, err error) {
	if err := w.flush(); err != nil {
		return false, err
	}
	w.freeBody()
	w.bodies.Release()
	w.buffer = nil
	w.countBuffer()
	return w.afterWait(w.awaitRoom(&w.service.held.Output, w.client.heartbeat/2, func() {}))
}

// countBuffer brings the writer's share of the budget Output up to date.
func (w *writer) countBuffer() {
	if grown := cap(w.buffer) - w.counted; grown != 0 {
		w.service.holdOutput(grown)
		w.counted += grown
	}
}

// writeBuffer writes the buffer to the socket. That may take any time, so it counts all memory that the writer keeps
// meanwhile. The writer may also still hold message bodies that it has loaded, and may have to free them:
//
//   - A large body, for which the writer has reserved memory, is freed if the write blocks for long while other
//     writers need memory.
//   - Other loaded bodies count toward the budget ReadAhead. If that budget is exceeded, they are freed at once.
func (w *writer) writeBuffer() error {
	w.countBuffer()
	held, bodyBytes := &w.service.held, w.bodies.Size()
	switch {
	case w.large.reserved > 0:
		w.growBody(bodyBytes)
		held.bodies.beginWrite(w)
		defer held.bodies.endWrite(w)
	case bodyBytes == 0:
	case held.mayReadAhead():
		held.ReadAhead.Add(int64(bodyBytes))
		defer held.ReadAhead.Add(int64(-bodyBytes))
	default:
		w.bodies.StopReadingAhead()
		w.large.bytes = nil
	}
	w.holding.beginWrite()
	defer w.holding.endWrite()
	return w.peer.Write(w.buffer, &w.slot)
}
