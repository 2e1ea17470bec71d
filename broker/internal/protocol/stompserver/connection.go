package stompserver

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// maxName bounds what a client names: queues, keys, properties, subscriptions, transactions and receipts.
const maxName = 255

// connection is a client's connection. The goroutine that runs connection.serve is called the reader. It
// owns all fields that change after the handshake.
type connection struct {
	transport.Conn

	server    *Server
	parser    stomp.Parser
	vhost     string
	session   string
	mechanism string
	// wantsBeats is the agreed interval of the broker's heartbeats, or 0.
	wantsBeats time.Duration

	plain         *channel // for messages without receipts
	confirmed     *channel // for messages with receipts; nil until the first
	receiving     *channel // takes the further pieces of a body; nil if they are dropped
	receipts      transport.Unconfirmed[receipt]
	subscriptions map[string]*channel // by their consumers' tags
	transactions  map[string]*channel
	numbers       map[uint16]bool // of the open channels
	opened        uint64          // the number of channels so far

	fatal       atomic.Pointer[refusal] // why the reader has ended the connection
	afterCancel transport.Answer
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
func (c *connection) serve(ctx context.Context, socket net.Conn) {
	err := c.handshake(ctx, socket)
	if err != nil {
		if r, is := errors.AsType[*refusal](err); is {
			c.Farewell = c.appendError(nil, r)
		}
		c.Refuse(err)
		return
	}
	ctx = c.Begin(ctx)
	if c.plain, err = c.openChannel(); err == nil {
		c.Plain = c.plain.Channel
		err = c.read(ctx)
	} else {
		c.report(err, receipt{})
	}
	for _, tx := range c.transactions {
		c.Hold(-tx.held)
	}
	c.Finish(err)
	c.Leave()
}

// read handles frames. It returns nil if the connection ends in order.
func (c *connection) read(ctx context.Context) error {
	for {
		f, used, err := c.parser.Cut(c.Input.Unread())
		c.Input.Discard(used)
		if c.IsBlocking() && c.commitsMessages(f) {
			c.ExpectPublish()
		}
		switch {
		case err != nil:
			c.report(&refusal{message: "Bad frame", detail: err.Error(), fatal: true}, receipt{})
			return nil
		case !c.Admit(nextOf(f), used):
			return nil
		case f == nil:
			if err := c.Await(); err != nil {
				return err
			}
		case c.handle(ctx, f) == errDisconnect:
			return nil
		}
	}
}

func nextOf(f *stomp.Frame) transport.Next {
	switch {
	case f == nil || string(f.Command) == "ACK" || string(f.Command) == "NACK":
		return transport.Settlement
	case f.Command == nil || string(f.Command) == "SEND":
		return transport.Message
	}
	return transport.Request
}

// handle handles a frame, and reports its error. It returns errDisconnect or nil.
func (c *connection) handle(ctx context.Context, f *stomp.Frame) (err error) {
	c.afterCancel.Note()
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
		c.spoil(f)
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
	r.receipt = of
	if r.fatal {
		c.fatal.Store(r)
		c.Fail(cause)
	} else {
		c.Send(func(dst []byte) []byte { return c.appendError(dst, r) })
	}
}

// confirm sends a receipt, if the client wants one, once all earlier messages and acks are stored.
func (c *connection) confirm(r receipt) error {
	if r.wanted && !c.awaitAllStored() {
		return errNotStored()
	}
	c.answer(r)
	return nil
}

// awaitAllStored waits until all earlier messages and acks are stored. It returns false if some may be lost,
// which includes a message without a receipt that a full queue has refused.
func (c *connection) awaitAllStored() bool {
	stored := c.AwaitStored()
	refused := c.takeUnstored()
	return stored && !refused
}

// takeUnstored reports whether a queue may lack a message without a receipt, since the last call.
func (c *connection) takeUnstored() bool {
	refused, unrefreshed := c.TakeRefused(), c.TakeUnrefreshed()
	return refused || unrefreshed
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
	case !r.wanted && c.receipts.Len() == 0:
	case !r.wanted:
		c.AwaitConfirms()
	case c.awaitAllStored():
		c.Farewell = c.appendReceipt(nil, r)
	default:
		c.report(errNotStored(), r)
	}
	return errDisconnect
}
