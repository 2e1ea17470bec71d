package transport

import (
	"errors"
	"io"
	"os"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
)

// LargeInput is the size from which an incomplete frame counts as held memory.
const LargeInput = 64 << 10

// Await submits what the frames so far have asked for, and waits for more input or an interrupt.
func (c *Conn) Await() error {
	if c.Unflushed() {
		c.Flush()
	}
	if c.hasReadAhead {
		c.hasReadAhead = false
		return nil
	}
	held := 0
	if len(c.Input.Unread()) > LargeInput {
		held = c.Input.Size()
	} else if c.held > 0 {
		c.Input.Shrink()
	}
	if held != c.held {
		c.Hold(held - c.held)
		c.held = held
	}
	if err := c.Fill(); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	c.ending.Interrupted()
	return nil
}

// largeFrame is the large frame that is arriving, or that the reader has just handled. It waits for memory before
// it is read. It is joined in an assembly, so that the input's buffer stays small.
type largeFrame struct {
	messaging.Assembly
	missing int  // bytes
	isNext  bool // the protocol has not taken it yet
}

// Unread returns the bytes from which the protocol cuts its next frame. They are valid until AwaitFrame.
func (c *Conn) Unread() []byte {
	if !c.large.isNext {
		return c.Input.Unread()
	}
	c.gather()
	return c.large.Bytes()
}

// Take removes a frame of the given size from Unread. The size 0 stands for an incomplete frame.
func (c *Conn) Take(size int) {
	if c.large.isNext {
		c.large.isNext = size == 0
	} else {
		c.Input.Discard(size)
	}
}

// gather moves the input to the large frame.
func (c *Conn) gather() {
	piece := c.Input.Unread()
	piece = piece[:min(len(piece), c.large.missing)]
	c.Assemble(&c.large.Assembly, piece)
	c.Input.Discard(len(piece))
	c.large.missing -= len(piece)
}

// FrameSize returns the size of the frame with which the input begins, or 0 if that size has not arrived.
type FrameSize func(input []byte) int

// AwaitFrame is like Await, but first waits for the memory of a large frame.
// REQUIRES: the protocol has accepted the size of the frame in Unread, and no frame is in use.
func (c *Conn) AwaitFrame(sizeOf FrameSize) error {
	if c.large.isNext || c.hasReadAhead {
		return c.Await()
	}
	c.Discard(&c.large.Assembly)
	if size := sizeOf(c.Input.Unread()); size >= LargeInput {
		c.Flush() // Other clients may be waiting for this one's messages to be stored.
		c.large.missing = size
		c.large.isNext = true
		c.Input.Shrink()
		c.Expect(&c.large.Assembly, size) // First, so that a client that waits holds nothing for which it could be closed.
		c.gather()
	}
	return c.Await()
}

const (
	// maxRest is the unread input at which readAhead stops. The limit on connections assumes so much for each one.
	maxRest = 16 << 10
	// glanceTime is how long a read waits if it only looks for input that has arrived.
	glanceTime = 20 * time.Millisecond
)

// readAhead adds to the input until that has maxRest bytes, or until an error. The frames that the protocol has cut
// stay valid.
func (c *Conn) readAhead(patience time.Duration) (err error) {
	if len(c.Input.Unread()) >= maxRest {
		return nil
	}
	c.Input.Detach()
	c.hasReadAhead = true
	c.Socket.Conn.SetReadDeadline(time.Now().Add(patience))
	defer c.Socket.Interrupt() // The deadline may have taken an interrupt back.
	for err == nil && len(c.Input.Unread()) < maxRest {
		c.Input.Grow() // Fill must not wait for the budget, because the reader is in another wait.
		err = c.Fill()
	}
	return err
}

// noticeWebClose treats a WebSocket's close like a closed socket. Such a client keeps its socket open until the
// broker answers, so the kernel can't tell that it has left.
func (c *Conn) noticeWebClose() {
	if err := c.readAhead(glanceTime); err == io.EOF || err == io.ErrUnexpectedEOF {
		c.GiveUp(io.EOF)
	}
}

// Rest returns the frames that the reader has yet to begin, or their first bytes if they are many. The reader still
// gets all of them. Only the function of OnAbandon may call Rest.
func (c *Conn) Rest() (rest []byte, isAll bool) {
	end := c.readAhead(NoticeTime) // No read will wait, and the reader gets the error again.
	rest = c.Input.Unread()
	isAll = end != nil && !errors.Is(end, os.ErrDeadlineExceeded) && !c.large.isNext
	return rest[min(c.large.missing, len(rest)):], isAll
}

// DropRest discards the input that has arrived, for at most NoticeTime. It passes the beginning of each frame to
// the callback.
func (c *Conn) DropRest(sizeOf FrameSize, dropped func(beginning []byte)) {
	c.Flush()
	if c.large.isNext {
		dropped(c.large.Bytes())
	}
	missing := c.large.missing
	var err error
	for began := time.Now(); time.Since(began) < NoticeTime; {
		input := c.Input.Unread()
		switch {
		case missing > 0 && len(input) > 0:
			n := min(missing, len(input))
			c.Input.Discard(n)
			missing -= n
		case sizeOf(input) > 0:
			missing = sizeOf(input)
			dropped(input)
		case err != nil || len(input) >= maxRest:
			return
		default:
			err = c.readAhead(glanceTime)
		}
	}
}
