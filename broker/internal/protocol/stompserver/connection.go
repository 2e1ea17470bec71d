package stompserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
	"github.com/mirrormq/mirrormq/internal/wire/stream"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// maxName bounds what a client names: queues, keys, properties, subscriptions, transactions and receipts.
const maxName = 255

// connection is a client's connection. The goroutine that runs connection.serve is called the reader. It
// owns all fields that change after the handshake.
type connection struct {
	*messaging.Connection // nil during the handshake

	server    *Server
	log       *slog.Logger
	socket    transport.Socket
	web       *websocket.Reader // nil without WebSocket
	input     stream.Reader
	parser    stomp.Parser
	heartbeat transport.Heartbeat
	session   string
	mechanism string

	plain         *channel // for messages without receipts
	confirmed     *channel // for messages with receipts; nil until the first
	receiving     *channel // takes the further pieces of a body; nil if they are dropped
	receipts      receipts
	subscriptions map[string]*channel // by their consumers' tags
	transactions  map[string]*channel
	numbers       map[uint16]bool // of the open channels
	opened        uint64          // the number of channels so far

	held      int                     // the bytes of the input's buffer that count as held memory
	lateBytes int                     // see transport.MaxLateBytes
	released  time.Time               // when the closing connection released the client's resources
	farewell  []byte                  // the answer to DISCONNECT
	fatal     atomic.Pointer[refusal] // why the reader has ended the connection
}

// refusal is the content of an ERROR. As in RabbitMQ, it leaves the connection open, unless it is fatal.
type refusal struct {
	message, detail string
	receipt         receipt // of the frame that caused it
	fatal           bool
}

func (r *refusal) Error() string { return r.message + ": " + r.detail }

func refuse(message, format string, args ...any) *refusal {
	return &refusal{message: message, detail: fmt.Sprintf(format, args...)}
}

// errDisconnect ends the reader's loop after DISCONNECT.
var errDisconnect = errors.New("disconnect")

// A handler gets a frame with its receipt, and must see to it that the receipt is sent.
var handlers = map[string]func(*connection, context.Context, *stomp.Frame, receipt) error{
	"SEND": (*connection).send, "SUBSCRIBE": (*connection).subscribe, "UNSUBSCRIBE": (*connection).unsubscribe,
	"ACK": (*connection).settle, "NACK": (*connection).settle, "DISCONNECT": (*connection).disconnect,
	"BEGIN": (*connection).begin, "COMMIT": (*connection).commit, "ABORT": (*connection).abort,
}

// serve runs a connection until its socket closes.
func (c *connection) serve(ctx context.Context, name string) {
	err := c.handshake(ctx, name)
	if err != nil {
		if !base.IsLogged(err) && !errors.Is(err, io.EOF) {
			c.log.Info("connection refused", "err", err)
		}
		if r, is := errors.AsType[*refusal](err); is {
			c.farewell = c.appendError(nil, r)
		}
		c.leaveSocket()
		return
	}
	ctx = c.Start(ctx)
	c.heartbeat.Start(c.Connection, &c.socket)
	c.Turn().Begin()
	c.input.SetSlot(c.Turn())
	if c.plain, err = c.openChannel(); err == nil {
		err = c.read(ctx)
	} else {
		c.report(err, receipt{})
	}
	c.Flush()
	c.input.Release()
	c.Hold(-c.held)
	for _, tx := range c.transactions {
		c.Hold(-tx.held)
	}
	c.End(err, func() {
		c.heartbeat.Stop()
		c.socket.Conn.SetWriteDeadline(time.Now().Add(transport.CloseTimeout))
	})
	c.leaveSocket()
}

// leaveSocket writes the last words, and lets the client close the socket. Otherwise unread input would
// reset the TCP connection, and the client could lose those words.
func (c *connection) leaveSocket() {
	if c.web != nil {
		c.farewell = websocket.AppendClose(c.farewell)
	}
	c.socket.Conn.SetWriteDeadline(time.Now().Add(transport.CloseTimeout))
	if len(c.farewell) > 0 && c.socket.WriteNow(c.farewell) != nil || c.socket.CloseWrite() != nil {
		c.socket.Close()
		return
	}
	c.server.Transport.Linger(c.socket.Conn)
}

// read handles frames. It returns nil if the connection ends in order.
func (c *connection) read(ctx context.Context) error {
	for {
		f, used, err := c.parser.Cut(c.input.Unread())
		if c.input.Discard(used); err != nil {
			c.report(&refusal{message: "Bad frame", detail: err.Error(), fatal: true}, receipt{})
			return nil
		}
		if c.pause(f, used); c.State() != messaging.Running && !c.takesLate(used) {
			return nil
		}
		if f == nil {
			err = c.await()
		} else {
			err = c.handle(ctx, f)
		}
		if err == errDisconnect {
			return nil
		} else if err != nil {
			return err
		}
	}
}

// pause waits while the client must not be served, and releases its resources once the connection closes.
// If the client leaves meanwhile, its acks still count, with a few messages between them.
func (c *connection) pause(f *stomp.Frame, size int) {
	if c.MustPause() {
		c.Pause(func() bool {
			if f != nil && (f.Command == nil || string(f.Command) == "SEND") {
				c.lateBytes += size
				return c.BlockState() == messaging.NoAlarm && c.lateBytes <= transport.MaxLateBytes
			}
			return f == nil || string(f.Command) == "ACK" || string(f.Command) == "NACK"
		}, func() {
			c.server.Transport.Abandon(&c.socket, c.Connection, c.log)
			c.release()
		})
	}
	if c.State() != messaging.Running {
		c.release()
	}
}

func (c *connection) release() {
	if c.released.IsZero() {
		c.Release()
		c.released = time.Now()
		c.setDeadline()
	}
}

// takesLate reports whether a closing connection goes on reading. It does so for the messages without
// receipts, because their sender would never learn of a loss.
func (c *connection) takesLate(size int) bool {
	if c.State() == messaging.Closing {
		if c.lateBytes += size; c.lateBytes > transport.MaxLateBytes || time.Since(c.released) >= transport.NoticeTime {
			return false
		}
	}
	return c.plain.TakesLatePublishes() && !c.socket.IsEvicted()
}

// setDeadline takes back an interrupt. A client that the broker has closed gets only a little time.
func (c *connection) setDeadline() {
	var deadline time.Time
	if c.State() == messaging.Closing && !c.released.IsZero() {
		deadline = c.released.Add(transport.NoticeTime)
	}
	c.socket.Conn.SetReadDeadline(deadline)
}

// await submits what the frames so far have asked for, and waits for more input or an interrupt.
func (c *connection) await() error {
	if c.Unflushed() {
		c.Flush()
	}
	// Only a frame without content-length grows the buffer beyond the usual sizes.
	held := 0
	if len(c.input.Unread()) > stomp.MaxHead {
		held = c.input.Size()
	} else if c.held > 0 {
		c.input.Shrink()
	}
	if held != c.held {
		c.Hold(held - c.held)
		c.held = held
	}
	err := c.fill(func(pong []byte) { c.Send(func(dst []byte) []byte { return append(dst, pong...) }) })
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	if c.setDeadline(); c.State() == messaging.Running {
		c.Attend()
	}
	return nil
}

// fill reads once, and answers a ping of WebSocket.
func (c *connection) fill(write func([]byte)) error {
	err := c.input.Fill()
	if c.web == nil {
		return err
	}
	if pong := c.web.TakePong(); pong != nil {
		write(pong)
	}
	if err == websocket.ErrNoData {
		return nil
	}
	return err
}

// handle handles a frame, and reports its error. It returns errDisconnect or nil.
func (c *connection) handle(ctx context.Context, f *stomp.Frame) (err error) {
	if f.Command != nil {
		c.receiving = nil
	}
	var r receipt
	if id, wanted := f.Header("receipt"); wanted {
		r = receipt{string(id), true}
	}
	switch handler := handlers[string(f.Command)]; {
	case f.Command == nil:
		err = c.addBody(f)
	case c.State() != messaging.Running && string(f.Command) != "SEND":
	case len(r.id) > maxName:
		err = refuse("Invalid header", "receipt is longer than %d bytes", maxName)
	case handler != nil:
		err = handler(c, ctx, f, r)
	case string(f.Command) == "CONNECT" || string(f.Command) == "STOMP":
		err = &refusal{message: "Illegal command", detail: "The connection has logged in already", fatal: true}
	default:
		err = refuse("Bad command", "Could not interpret command %.40q\n", f.Command)
	}
	if err != nil && err != errDisconnect {
		c.report(err, r)
		return nil
	}
	return err
}

// report sends an ERROR. Each error from package messaging ends the connection.
func (c *connection) report(err error, of receipt) {
	c.Flush()
	r, isOurs := errors.AsType[*refusal](err)
	cause := amqp.NotAllowed("%v", err)
	if !isOurs {
		if cause = c.Explain("STOMP", err); cause == nil {
			return
		}
		r = refusalOf(cause)
	}
	if r.receipt = of; r.fatal {
		c.fatal.Store(r)
		c.Fail(cause)
	} else {
		c.Send(func(dst []byte) []byte { return c.appendError(dst, r) })
	}
}

// confirm sends a receipt, if the client wants one, once all earlier messages and acks are stored.
func (c *connection) confirm(r receipt) error {
	if r.wanted && !c.AwaitStored() {
		return errNotStored()
	}
	c.answer(r)
	return nil
}

func errNotStored() *refusal {
	return refuse("Not stored", "The broker can't promise that it has stored all earlier messages and acks")
}

// answer sends a receipt at once, if the client wants one. Safe from any goroutine.
func (c *connection) answer(r receipt) {
	if r.wanted {
		c.Send(func(dst []byte) []byte { return c.appendReceipt(dst, r) })
	}
}

// disconnect answers last of all: the client may reconnect at once, and must not hit a limit then.
func (c *connection) disconnect(_ context.Context, _ *stomp.Frame, r receipt) error {
	switch {
	case !r.wanted && !c.receipts.areDue():
	case c.AwaitStored():
		c.farewell = c.appendReceipt(nil, r)
	default:
		c.report(errNotStored(), r)
	}
	return errDisconnect
}
