// Package buffers reads and writes the bytes of connections, for the codecs of all protocols. It owns
// the pooled buffers, and gives up a connection's turn to use a CPU while the connection waits.
package buffers

import (
	"io"
	"sync/atomic"
)

// Reader buffers a stream. Call Open first. It is not safe for concurrent use.
//
// An idle connection uses little memory, and a busy one gets many frames per read. Buffers are
// pooled in three sizes (buffer.go). The Reader takes a larger buffer whenever a read fills the
// current one, and releases the buffer when the stream is idle. It holds no buffer while it waits
// between two frames.
//
// Memory grows with the bytes received, never with the size that a frame claims.
type Reader struct {
	source source
	// buffer.bytes[start:end] has been read from the stream but not yet discarded. The buffer may be
	// nil when it is empty.
	buffer     *buffer
	start, end int
	// tier is the index in bufferSizes of the size that suits the recent reads.
	tier   int
	slot   Slot
	budget Budget
	// received counts the bytes read, including partial frames.
	received atomic.Uint64
}

// Open sets the stream. The Reader may read a *net.TCPConn or *net.UnixConn through its file
// descriptor. Deadlines and Close work as usual.
func (r *Reader) Open(from io.Reader) {
	r.source = newSource(from)
	r.slot, r.budget = noSlot{}, noBudget{}
}

// TakeUnread takes the unread bytes of another Reader of the same stream, which is not used again.
// REQUIRES: r has read nothing.
func (r *Reader) TakeUnread(from *Reader) {
	r.buffer, r.start, r.end, from.buffer = from.buffer, from.start, from.end, nil
	r.received.Store(from.Received())
}

// SetSlot gives the Reader a slot (a permission to run), which it releases while it waits for data.
// The Reader also releases and retakes the slot before each read, so that a busy peer can't monopolize
// the slot. The caller must hold the slot when it calls SetSlot, and holds it again after every Fill.
func (r *Reader) SetSlot(slot Slot) { r.slot = slot }

// Received returns the number of bytes read so far. Safe from any goroutine.
func (r *Reader) Received() uint64 { return r.received.Load() }

// Unread returns the bytes that were read and not discarded. They are valid until the next Fill.
func (r *Reader) Unread() []byte {
	if r.buffer == nil {
		return nil
	}
	return r.buffer.bytes[r.start:r.end]
}

// Discard removes the first n bytes of Unread.
func (r *Reader) Discard(n int) { r.start += n }

// Size returns the size of the buffer in bytes, or 0 if the Reader holds none.
func (r *Reader) Size() int {
	if r.buffer == nil {
		return 0
	}
	return len(r.buffer.bytes)
}

// Fill reads once. It gets at least one byte or returns an error. At the end of the stream the error is
// io.EOF, or io.ErrUnexpectedEOF if there are unread bytes. After a deadline, Fill may be called again.
func (r *Reader) Fill() error {
	if r.end-r.start >= bufferSizes[0] {
		r.budget.Await()
		r.budget.SetIncomplete(true)
		defer r.budget.SetIncomplete(false)
	}
	r.slot.End()
	r.slot.Begin()
	n, err := r.source.read(r)
	switch {
	case n > 0: // If the read also failed, the next read returns the error again.
		return nil
	case err == io.EOF && r.end > r.start:
		return io.ErrUnexpectedEOF
	}
	return err
}

// readSpace returns the non-empty space for the next read, in a buffer whose tier is at least r.tier.
// If brief is set, the caller expects few bytes or a long wait, and gets the smallest buffer
// instead. But a partial frame that is too long for the smallest buffer stays where it is. Without
// this exception, a peer that sends byte by byte would cause a copy back and forth for each byte.
func (r *Reader) readSpace(brief bool) []byte {
	unread := r.end - r.start
	tier := r.tier
	if !r.budget.MayReadAhead() {
		tier, brief = 0, true
	}
	if brief = brief && unread < bufferSizes[0]; brief {
		tier = 0
	}
	for tier < largestTier && bufferSizes[tier] <= unread {
		tier++
	}
	switch {
	case r.buffer == nil:
		r.setBuffer(takeBuffer(tier), 0, 0)
	case unread == len(r.buffer.bytes):
		r.move(r.buffer.larger())
	case r.buffer.tier < tier || (brief && r.buffer.tier > 0):
		r.move(takeBuffer(tier))
	case unread == 0:
		r.start, r.end = 0, 0
	case len(r.buffer.bytes)-r.end < len(r.buffer.bytes)/2 && r.start > 0:
		// Keep half of the buffer free, so that reads stay large. This copies less than one frame, and
		// no frame is copied twice.
		copy(r.buffer.bytes, r.buffer.bytes[r.start:r.end])
		r.start, r.end = 0, unread
	}
	return r.buffer.bytes[r.end:]
}

// move copies the unread bytes to another buffer and releases the old one.
func (r *Reader) move(to *buffer) {
	n := copy(to.bytes, r.buffer.bytes[r.start:r.end])
	r.buffer.give()
	r.setBuffer(to, 0, n)
}

// Shrink releases or shrinks the buffer while the stream is idle.
func (r *Reader) Shrink() {
	switch unread := r.end - r.start; {
	case r.buffer == nil:
	case unread == 0:
		r.Release()
	case unread < bufferSizes[0] && r.buffer.tier > 0:
		r.move(takeBuffer(0))
	}
}

// Detach keeps the discarded bytes valid across all later calls. It copies the unread ones to another buffer, and
// leaves the old one to the garbage collector.
func (r *Reader) Detach() {
	if r.start == 0 {
		return
	}
	unread, to := r.Unread(), takeBuffer(0)
	for len(to.bytes) < len(unread) {
		to = to.larger()
	}
	r.setBuffer(to, 0, copy(to.bytes, unread))
}

// Release returns the buffer to its pool and drops any unread bytes.
func (r *Reader) Release() {
	if r.buffer != nil {
		r.buffer.give()
		r.setBuffer(nil, 0, 0)
	}
}

// recordRead records that a read put n bytes into a space of the given size, and adjusts the tier of
// the next buffer. It reports whether the stream may have more bytes.
func (r *Reader) recordRead(n, room int) (more bool) {
	r.end += n
	r.received.Add(uint64(n))
	if n == room {
		r.tier = min(r.tier+1, largestTier)
		return true
	}
	if r.tier > 0 && n < bufferSizes[r.tier-1]/2 {
		r.tier--
	}
	return false
}
