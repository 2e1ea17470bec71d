package amqp10clients

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/base"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const (
	// idleTimeout is what a client announces. It gives a connection up after twice that silence.
	idleTimeout = 4 * time.Second
	// patience bounds a wait in the phase Stormy. Later waits have no bound, so that a missing answer fails the run.
	patience = 12 * time.Second
	// maxUnhandled exceeds what the windows and credits allow. So the reader goes on while the actor is
	// blocked in a write, and the two ends never wait for each other.
	maxUnhandled = 4096
)

// connection is a client's connection. Its reader only uses the fields socket, input, frames and readErr.
type connection struct {
	*stage.Actor
	socket    *stage.Socket // nil if the dial has failed
	frameSize uint32        // the largest frame that the client takes

	input   *bufio.Reader
	frames  chan *wire.Frame // nil until the connection is open; the reader closes it
	readErr error            // why the reader has closed frames
	output  []byte
	pulse   *time.Ticker

	sessions map[uint16]*session
	closing  bool // the client has sent close
	over     bool // the client neither writes nor checks any more

	due     refusal // the error that a scene has provoked, or the zero value
	refused bool    // that error has come
	fragile bool    // faults may change the broker's answers: see doubt
	spoiled bool    // the connection did not end as planned
}

// refusal is an error's condition, and the performative that carries it.
type refusal struct {
	performative uint64
	condition    string
}

// read passes the frames to the actor, until the socket fails or is silent.
func (c *connection) read() {
	defer close(c.frames)
	for {
		f, err := c.readFrame()
		if err != nil {
			c.readErr = err
			_ = c.socket.Close() // This ends a blocked write.
			return
		}
		if f.Descriptor != 0 {
			c.frames <- f
		}
	}
}

func (c *connection) readFrame() (*wire.Frame, error) {
	b, err := c.readBytes(nil, wire.FrameHeaderSize)
	if err != nil {
		return nil, err
	}
	if size := binary.BigEndian.Uint32(b); wire.FrameHeaderSize < size && size <= c.frameSize {
		b, err = c.readBytes(b, int(size)-len(b))
		if err != nil {
			return nil, err
		}
	}
	f := new(wire.Frame)
	_, err = f.Cut(b, c.frameSize)
	if err != nil {
		c.Failf("%s has sent a bad frame: %v", c.socket.Broker, err)
	}
	return f, err
}

// readBytes appends n bytes.
func (c *connection) readBytes(dst []byte, n int) ([]byte, error) {
	if c.input.Buffered() < n {
		_ = c.socket.SetReadDeadline(time.Now().Add(2 * idleTimeout))
	}
	dst = append(dst, make([]byte, n)...)
	_, err := io.ReadFull(c.input, dst[len(dst)-n:])
	return dst, err
}

// write queues a frame. The next wait sends it.
func (c *connection) write(kind byte, channel uint16, performative described, payload []byte) {
	if c.closing {
		return
	}
	start := len(c.output)
	c.output = wire.AppendFrameHeader(c.output, kind, channel)
	c.output = append(encode(c.output, performative), payload...)
	c.output = wire.EndFrame(c.output, start)
}

func (c *connection) flush() {
	for _, s := range base.InKeyOrder(c.sessions) {
		s.writeTransfers()
	}
	if c.over || len(c.output) == 0 {
		return
	}
	if _, err := c.socket.Write(c.output); err != nil {
		c.abandon("can't write: %v", err)
	}
	c.output = c.output[:0]
}

// serve handles frames until done returns true, the time is up, or the connection is over.
func (c *connection) serve(limit time.Duration, done func() bool) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for !c.over && !done() {
		if len(c.frames) == 0 {
			c.flush()
		}
		select {
		case f, ok := <-c.frames:
			if ok {
				c.handle(f)
			} else {
				c.interrupted("loses its connection: %v", c.readErr)
			}
		case <-c.pulse.C:
			if !c.closing {
				c.output = wire.AppendFrameHeader(c.output, wire.FrameAMQP, 0)
			}
		case <-timer.C:
			return
		}
	}
}

// linger handles frames for a while.
func (c *connection) linger(low, high time.Duration) {
	c.serve(c.Between(low, high), func() bool { return false })
}

// await waits for something that the broker owes. It reports whether that has come.
func (c *connection) await(what string, done func() bool) bool {
	ended := func() bool { return c.over || done() }
	for {
		c.serve(patience, ended)
		switch {
		case ended():
			return !c.over && done()
		case c.Phase() == stage.Stormy || c.fragile:
			c.interrupted("has waited in vain for %s", what)
		default:
			c.Tell("still waits for %s", what)
		}
	}
}

func (c *connection) handle(f *wire.Frame) {
	s := c.sessions[f.Channel]
	switch {
	case f.Type != wire.FrameAMQP:
		c.failf("got a frame of the type %d", f.Type)
	case f.Descriptor == wire.Close:
		c.judgeEnd(wire.Close, f.Fields[0], c.closing)
		if c.closing && !c.over && !c.refused {
			c.socket.Record.Closed()
		}
		c.over = true
	case s == nil:
		c.failf("got the performative %#x on channel %d, which has no session", f.Descriptor, f.Channel)
	default:
		s.handle(f)
	}
}

// judgeEnd checks the error with which the broker ends a link, a session or the connection.
func (c *connection) judgeEnd(performative uint64, e wire.Value, asked bool) {
	condition, description := errorIn(e)
	if condition != "" {
		c.socket.Record.Dropped() // A consumer gives the whole connection up.
	}
	switch {
	case condition == "" && asked:
	case c.due == refusal{performative, condition}:
		c.refused = true
	case condition == "amqp:internal-error", condition == "amqp:connection:forced":
		c.interrupted("gets %s: %s", condition, description)
	default:
		c.doubt("got the performative %#x with the error %q: %s; the error that is due is %q",
			performative, condition, description, c.due.condition)
	}
}

// refuses checks that the broker answers a provocation with an error. The performative says what must end.
func (c *connection) refuses(performative uint64, condition string, provoke func()) {
	c.due = refusal{performative, "amqp:" + condition}
	provoke()
	c.await(c.due.condition, func() bool { return c.refused })
	c.due = refusal{}
	c.refused = false
}

// close ends the connection in order.
func (c *connection) close() {
	if !c.over {
		c.socket.Record.Leaves()
	}
	c.write(wire.FrameAMQP, 0, composite(wire.Close), nil)
	c.closing = true
	c.await("close", func() bool { return false })
}

// hangUp ends the socket, and waits for the reader.
func (c *connection) hangUp() {
	switch {
	case c.socket == nil:
	case c.over:
		_ = c.socket.Close()
	default:
		c.flush()
		c.socket.HangUp()
	}
	c.over = true
	if c.frames != nil {
		c.pulse.Stop()
		for range c.frames {
		}
	}
	if c.spoiled { // A broker that refuses at once must not make its clients spin.
		c.Rest(0, 100*time.Millisecond)
	}
}

// leave ends the connection as programs do: mostly in order.
func (c *connection) leave() {
	if !c.Misbehaves(3) {
		c.close()
	}
	c.hangUp()
}

// abandon gives the connection up.
func (c *connection) abandon(format string, args ...any) {
	if !c.over {
		c.Tell(format, args...)
		c.over = true
		c.spoiled = true
	}
}

// failf reports what no fault can explain.
func (c *connection) failf(format string, args ...any) {
	if !c.over {
		c.Failf("at %s: %s", c.socket.Broker, fmt.Sprintf(format, args...))
		c.abandon("gives up")
	}
}

// interrupted reports what only a fault can explain.
func (c *connection) interrupted(format string, args ...any) {
	if c.Faults() == 0 {
		c.failf("without any fault, it "+format, args...)
	}
	c.abandon(format, args...)
}

// doubt reports a wrong answer. A fault explains it only on a fragile connection.
func (c *connection) doubt(format string, args ...any) {
	if !c.fragile || c.Faults() == 0 {
		c.failf(format, args...)
	}
	c.abandon(format, args...)
}
