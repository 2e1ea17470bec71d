package amqp091clients

import (
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// queuedWrites exceeds what an actor writes without an answer, so no actor waits for its socket.
	queuedWrites = 1024
	// lingerTime bounds the last writes of a socket.
	lingerTime = time.Second
)

// command is a method with its content, if it has one.
type command struct {
	channel    uint16
	method     amqp.Method
	properties amqp.Properties
	body       []byte

	hasHeader bool
	size      uint64
}

// socket reads commands and writes bytes, each on a goroutine. It also keeps the heartbeats.
type socket struct {
	conn      *stage.Socket
	heartbeat time.Duration

	commands chan *command // closed after readErr is set
	readErr  error
	writes   chan []byte
	leave    func() // set before done is closed
	done     chan struct{}
}

func (p *program) newSocket(conn *stage.Socket, l login) *socket {
	s := &socket{
		conn: conn, heartbeat: time.Duration(l.tune.Heartbeat) * time.Second,
		commands: make(chan *command, 16), writes: make(chan []byte, queuedWrites), done: make(chan struct{}),
	}
	p.sockets.Go(s.write)
	p.sockets.Go(func() {
		s.readErr = s.read(amqp.NewReader(s, l.tune.FrameMax))
		close(s.commands)
	})
	return s
}

// Read gives up after two silent intervals.
func (s *socket) Read(b []byte) (int, error) {
	_ = s.conn.SetReadDeadline(time.Now().Add(2 * s.heartbeat)) // It never fails.
	return s.conn.Read(b)
}

func (s *socket) read(frames *amqp.Reader) error {
	unfinished := map[uint16]*command{}
	for {
		f, err := frames.Next()
		var malformed *amqp.Error
		switch {
		case errors.As(err, &malformed):
			return fmt.Errorf("the broker has sent a malformed frame: %w", err)
		case err != nil:
			return fmt.Errorf("%w: %v", errInterrupted, err)
		case f.Type == amqp.FrameHeartbeat:
			continue
		}
		c := unfinished[f.Channel]
		if c == nil {
			c = &command{channel: f.Channel}
			unfinished[f.Channel] = c
		}
		if err := c.add(f); err != nil {
			return fmt.Errorf("channel %d: %w", f.Channel, err)
		}
		if c.isWhole() {
			delete(unfinished, f.Channel)
			select {
			case s.commands <- c:
			case <-s.done:
				return errInterrupted
			}
		}
	}
}

func (c *command) add(f amqp.Frame) (err error) {
	switch {
	case f.Type == amqp.FrameMethod && c.method == nil:
		c.method, err = amqp.ParseMethod(f.Payload)
		return err
	case f.Type == amqp.FrameHeader && c.method != nil && !c.hasHeader:
		_, size, properties, err := amqp.ParseHeader(f.Payload)
		if err != nil {
			return err
		}
		c.hasHeader = true
		c.size = size
		return c.properties.Parse(properties)
	case f.Type == amqp.FrameBody && c.hasHeader && uint64(len(c.body)+len(f.Payload)) <= c.size:
		c.body = append(c.body, f.Payload...)
		return nil
	default:
		return fmt.Errorf("a frame of type %d with %d bytes is out of order, after %T", f.Type, len(f.Payload), c.method)
	}
}

func (c *command) isWhole() bool {
	switch c.method.(type) {
	case *amqp.BasicDeliver, *amqp.BasicGetOk, *amqp.BasicReturn:
		return c.hasHeader && uint64(len(c.body)) == c.size
	default:
		return true
	}
}

// write ignores errors, because the reader gets them too, after the broker's last frames.
func (s *socket) write() {
	beats := time.NewTicker(s.heartbeat / 2)
	defer beats.Stop()
	for {
		select {
		case b := <-s.writes:
			_, _ = s.conn.Write(s.appendQueued(b))
		case <-beats.C:
			_, _ = s.conn.Write(amqp.AppendHeartbeat(nil))
		case <-s.done:
			_, _ = s.conn.Write(s.appendQueued(nil))
			s.leave()
			return
		}
	}
}

func (s *socket) appendQueued(b []byte) []byte {
	for len(s.writes) > 0 {
		b = append(b, <-s.writes...)
	}
	return b
}

// end writes the queued bytes, and then calls leave, which must close the connection.
func (s *socket) end(leave func()) {
	_ = s.conn.SetWriteDeadline(time.Now().Add(lingerTime)) // It never fails.
	s.leave = leave
	close(s.done)
}
