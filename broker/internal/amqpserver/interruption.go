package amqpserver

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

const (
	notWriting  uint32 = iota
	writing            // the write may be interrupted
	interrupted        // the writer has not noticed yet
)

// interruption aborts a write to a slow client when other connections wait for the body's memory.
// Safe from any goroutine.
type interruption struct {
	state atomic.Uint32
	begun atomic.Uint64 // number of writes started
	// gaveWay counts how often the writer has yielded during the current message.
	gaveWay atomic.Uint32
	// ending is held while a write is interrupted.
	ending sync.Mutex
}

// begin precedes a write that may be interrupted.
func (i *interruption) begin() {
	i.begun.Add(1)
	i.state.Store(writing)
}

// end follows a write and reports whether it was interrupted. i must belong to c.
func (i *interruption) end(c *connection) bool {
	if i.state.CompareAndSwap(writing, notWriting) {
		return false
	}
	i.ending.Lock()
	defer i.ending.Unlock()
	i.state.Store(notWriting)
	c.socket.SetWriteDeadline(time.Time{})
	if c.state.Load() == connEnded { // connection.end has set a deadline, or is about to.
		c.socket.SetWriteDeadline(time.Now().Add(closeTimeout))
	}
	return true
}

// interrupt aborts c's current write if it is interruptible. It does nothing on Windows, which
// doesn't report how much of an aborted write was sent.
func (i *interruption) interrupt(c *connection) {
	if runtime.GOOS == "windows" {
		return
	}
	i.ending.Lock()
	defer i.ending.Unlock()
	if i.state.CompareAndSwap(writing, interrupted) {
		c.socket.SetWriteDeadline(time.Now())
	}
}

// patience returns how long the client may read nothing before the write is interrupted.
func (i *interruption) patience() time.Duration {
	return min(bodyTime<<min(i.gaveWay.Load(), 10), maxBodyTime)
}

// taken returns a counter that grows when the client accepts bytes or a new write starts.
func (c *connection) taken() uint64 { return c.sent.Load() + c.interruption.begun.Load() }
