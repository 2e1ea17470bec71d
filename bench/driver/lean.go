package driver

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// Lean is a Driver that sends the same AMQP methods as AMQP091, with a fraction of the CPU time. It
// uses our own codec and reuses its buffers. It batches publishes until the window is full, and
// batches acks until no more deliveries are waiting on the socket. Saving CPU time matters on a small
// machine, where the load generator competes for the cores with the broker that it measures.
type Lean struct{}

const (
	// leanChannel is the one channel of a lean connection.
	leanChannel = 1
	// leanBuffer is the number of buffered bytes that triggers a write.
	leanBuffer = 32 << 10
	// leanTimeout bounds the handshake, each call and the close.
	leanTimeout = 10 * time.Second
)

// leanSocket is the part of a lean connection that both versions of AMQP share.
type leanSocket struct {
	conn    net.Conn
	failed  chan error // capacity 1
	closing atomic.Bool
	reading sync.WaitGroup

	// mu guards the output buffer, because several goroutines publish, ack and close the connection.
	// mu is held during writes, so that the bytes keep their order.
	mu  sync.Mutex
	out []byte
}

// dial connects, and runs the handshake within leanTimeout.
func (c *leanSocket) dial(url string, handshake func(amqp091.URI) error) error {
	uri, err := amqp091.ParseURI(url)
	if err != nil {
		return fmt.Errorf("driver: %w", err)
	}
	if uri.Scheme != "amqp" {
		return fmt.Errorf("driver: the lean driver supports only amqp, not %s", uri.Scheme)
	}
	if c.conn, err = net.DialTimeout("tcp", net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port)), leanTimeout); err != nil {
		return fmt.Errorf("driver: connect: %w", err)
	}
	c.failed = make(chan error, 1)
	err = errors.Join(c.conn.SetDeadline(time.Now().Add(leanTimeout)), handshake(uri), c.conn.SetDeadline(time.Time{}))
	if err != nil {
		return errors.Join(fmt.Errorf("driver: connect: %w", err), c.conn.Close())
	}
	return nil
}

// leanConn is a connection with one channel. leanConn.listen starts the reading goroutine; until
// then, the caller does the reading.
type leanConn struct {
	leanSocket
	reader   *amqp.Reader
	frameMax uint32
}

func dialLean(url string) (*leanConn, error) {
	c := &leanConn{}
	return c, c.dial(url, c.handshake)
}

// handshake opens the connection and its channel (AMQP 0-9-1 section 2.2.4).
func (c *leanConn) handshake(uri amqp091.URI) error {
	c.reader = amqp.NewReader(c.conn, 128<<10)
	c.out = append(c.out, amqp.ProtocolHeader...)
	if _, err := call[*amqp.ConnectionStart](c); err != nil {
		return err
	}
	c.method(0, &amqp.ConnectionStartOk{
		ClientProperties: amqp.Table{"product": "mirrormq bench", "capabilities": amqp.Table{
			"basic.nack": true, "publisher_confirms": true, "authentication_failure_close": true,
		}},
		Mechanism: "PLAIN", Response: "\x00" + uri.Username + "\x00" + uri.Password, Locale: "en_US",
	})
	tune, err := call[*amqp.ConnectionTune](c)
	if err != nil {
		return err
	}
	c.frameMax = tune.FrameMax
	c.reader.SetMaxFrame(tune.FrameMax)
	// Heartbeats are off: a run is short, and the run detects a dead broker when nothing arrives.
	c.method(0, &amqp.ConnectionTuneOk{ChannelMax: tune.ChannelMax, FrameMax: tune.FrameMax})
	c.method(0, &amqp.ConnectionOpen{VirtualHost: uri.Vhost})
	if _, err := call[*amqp.ConnectionOpenOk](c); err != nil {
		return err
	}
	c.method(leanChannel, &amqp.ChannelOpen{})
	_, err = call[*amqp.ChannelOpenOk](c)
	return err
}

// method appends an AMQP method to the output buffer.
// REQUIRES: mu is held, or no other goroutine has access to the connection yet.
func (c *leanConn) method(channel uint16, m amqp.Method) {
	c.out = amqp.AppendMethod(c.out, channel, m)
}

// flush writes the buffer.
// REQUIRES: mu is held, or no other goroutine has access to the connection yet.
func (c *leanSocket) flush() error {
	if len(c.out) == 0 {
		return nil
	}
	_, err := c.conn.Write(c.out)
	c.out = c.out[:0]
	return err
}

// Flush is part of Publisher.
func (c *leanSocket) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flush()
}

// call flushes the buffer and reads the broker's reply, which must have type M.
func call[M amqp.Method](c *leanConn) (M, error) {
	var none M
	if err := c.flush(); err != nil {
		return none, err
	}
	for {
		frame, err := c.reader.Next()
		if err != nil {
			return none, err
		}
		if frame.Type == amqp.FrameHeartbeat {
			continue
		}
		method, err := amqp.ParseMethod(frame.Payload)
		if err != nil {
			return none, err
		}
		if wanted, ok := method.(M); ok {
			return wanted, nil
		}
		return none, unexpected(method)
	}
}

// unexpected returns the error for an unexpected method, with the broker's reason if there is one.
func unexpected(m amqp.Method) error {
	switch m := m.(type) {
	case *amqp.ConnectionClose:
		if m.ReplyCode == amqp091.ConnectionForced {
			return fmt.Errorf("%w: %s", errSentAway, m.ReplyText)
		}
		return fmt.Errorf("driver: the broker closed the connection: %d %s", m.ReplyCode, m.ReplyText)
	case *amqp.ChannelClose:
		return fmt.Errorf("driver: the broker closed the channel: %d %s", m.ReplyCode, m.ReplyText)
	case *amqp.BasicCancel:
		return errors.New("driver: the broker cancelled the consumer")
	default:
		return fmt.Errorf("driver: unexpected method %T", m)
	}
}

// listen starts a goroutine that passes every frame to the handler until the connection closes.
func (c *leanConn) listen(handle func(amqp.Frame) error) {
	c.reading.Go(func() {
		err := c.readAll(handle)
		if err != nil && !c.closing.Load() {
			c.failed <- err
		}
	})
}

func (c *leanConn) readAll(handle func(amqp.Frame) error) error {
	for {
		frame, err := c.reader.Next()
		if errors.Is(err, io.EOF) {
			return fmt.Errorf("driver: the broker closed the socket: %w", err)
		}
		if err != nil {
			return fmt.Errorf("driver: read: %w", err)
		}
		if frame.Type == amqp.FrameHeartbeat {
			continue
		}
		if c.closing.Load() && frame.Type == amqp.FrameMethod {
			if id, _, err := amqp.CutMethod(frame.Payload); err == nil && id == amqp.IDConnectionCloseOk {
				return nil
			}
		}
		if err := handle(frame); err != nil {
			return err
		}
	}
}

// refuse returns the error for a method frame that a handler does not expect.
func refuse(payload []byte) error {
	method, err := amqp.ParseMethod(payload)
	if err != nil {
		return err
	}
	return unexpected(method)
}

// Failed is part of Publisher and Consumer.
func (c *leanSocket) Failed() <-chan error { return c.failed }

// Close sends connection.close, waits for the answer and joins the reading goroutine.
func (c *leanConn) Close() error {
	return c.closeWith(amqp.AppendMethod(nil, 0, &amqp.ConnectionClose{ReplyCode: amqp.CodeReplySuccess, ReplyText: "bye"}))
}

// closeWith sends the last frame, and waits until the reading goroutine has the answer.
func (c *leanSocket) closeWith(frame []byte) error {
	if c.closing.Swap(true) {
		return nil
	}
	_ = c.conn.SetWriteDeadline(time.Now().Add(leanTimeout)) // A write to a silent broker may hold the lock.
	c.mu.Lock()
	c.out = append(c.out, frame...)
	// If the broker is gone, the flush fails. The channel from Failed has already reported the loss.
	_ = c.flush()
	c.mu.Unlock()
	_ = c.conn.SetReadDeadline(time.Now().Add(leanTimeout))
	c.reading.Wait()
	return c.conn.Close()
}
