package amqp091clients

import (
	"errors"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/ledger"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

// pollInterval is how often a wait looks at things that no frame announces, such as the phase.
const pollInterval = 200 * time.Millisecond

var errClosed = errors.New("the client has closed it")

// login has a client's choices in the handshake.
type login struct {
	user, password, vhost string
	mechanism             string
	tune                  amqp.ConnectionTuneOk
	properties            amqp.Table
}

func (p *program) guest() login {
	return login{
		user: "guest", password: "guest", vhost: "/", mechanism: stage.Pick(p.Actor, []string{"PLAIN", "AMQPLAIN"}),
		tune: amqp.ConnectionTuneOk{
			ChannelMax: 16, FrameMax: stage.Pick(p.Actor, []uint32{4 << 10, 128 << 10}), Heartbeat: uint16(2 + p.IntN(4)),
		},
		properties: amqp.Table{"connection_name": p.Name, "capabilities": amqp.Table{
			"connection.blocked": true, "consumer_cancel_notify": true, "authentication_failure_close": true,
		}},
	}
}

func (l login) response() string {
	if l.mechanism == "PLAIN" {
		return "\x00" + l.user + "\x00" + l.password
	}
	const lengthBytes = 4
	table, _ := amqp.AppendTable(nil, amqp.Table{"LOGIN": l.user, "PASSWORD": l.password}) // Texts always fit.
	return string(table[lengthBytes:])
}

// connection is a client's connection. Only its actor's goroutine uses it.
type connection struct {
	actor    *stage.Actor
	socket   *socket // nil if the dial has failed, and after drop
	broker   string
	record   *ledger.Connection
	frameMax uint32

	control  *channel // channel 0
	channels map[uint16]*channel
	blocked  bool
	// err says why the connection is over. An unexpected end of a channel ends the connection too.
	err error
}

func (p *program) newConnection(l login) *connection {
	c := &connection{actor: p.Actor, frameMax: l.tune.FrameMax}
	c.record = p.Ledger.Connection(p.Name, "no broker") // The methods work without a socket too.
	c.control = &channel{conn: c}
	c.channels = map[uint16]*channel{0: c.control}
	return c
}

// connect logs in at a random broker. The caller must drop the connection, also after an error.
func (p *program) connect(c *connection, l login) {
	conn, err := p.Dial(stage.AMQP)
	if err != nil {
		c.fail(fmt.Errorf("%w: %v", errInterrupted, err))
		return
	}
	c.broker = conn.Broker
	c.record = conn.Record
	c.socket = p.newSocket(conn, l)
	c.write([]byte(amqp.ProtocolHeader))
	c.control.expect(amqp.IDConnectionStart)
	c.control.send(&amqp.ConnectionStartOk{ClientProperties: l.properties, Mechanism: l.mechanism, Response: l.response(), Locale: "en_US"})
	c.control.expect(amqp.IDConnectionTune)
	c.control.send(&l.tune)
	c.control.call(&amqp.ConnectionOpen{VirtualHost: l.vhost})
}

// open opens a channel with the lowest free number, as libraries do.
func (c *connection) open() *channel {
	ch := &channel{conn: c, number: 1, subscriptions: map[string]*subscription{}}
	for c.channels[ch.number] != nil {
		ch.number++
	}
	c.channels[ch.number] = ch
	ch.call(&amqp.ChannelOpen{})
	return ch
}

// write does nothing after an error, like all methods of a connection and its channels. So a caller
// looks at connection.err only before it tells the ledger of an answer.
func (c *connection) write(b []byte) {
	if c.err == nil {
		c.socket.writes <- b
	}
}

// failf ends the connection with an error that fails the run.
func (c *connection) failf(format string, args ...any) { c.fail(fmt.Errorf(format, args...)) }

func (c *connection) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// await handles the broker's frames until done returns true, or the connection is over.
func (c *connection) await(done func() bool) {
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for c.err == nil && !done() {
		c.receive(poll.C)
	}
}

// rest handles the broker's frames for a random time.
func (c *connection) rest(low, high time.Duration) {
	timeUp := time.After(c.actor.Between(low, high))
	for waits := true; waits && c.err == nil; {
		waits = c.receive(timeUp)
	}
}

// receive handles one command. It returns false if the timer comes first.
func (c *connection) receive(timer <-chan time.Time) bool {
	select {
	case <-timer:
		return false
	case next, open := <-c.socket.commands:
		if open {
			c.handle(next)
		} else {
			c.fail(c.socket.readErr)
		}
		return true
	}
}

func (c *connection) handle(next *command) {
	switch m := next.method.(type) {
	case *amqp.ConnectionClose:
		c.record.Dropped()
		c.control.send(&amqp.ConnectionCloseOk{})
		c.fail(&closure{code: m.ReplyCode, text: m.ReplyText, connection: true, answers: m.ClassID != 0, badDisk: c.actor.MayFail(c.broker)})
	case *amqp.ConnectionBlocked:
		c.actor.Tell("is blocked: %s", m.Reason)
		c.blocked = true
	case *amqp.ConnectionUnblocked:
		if !c.blocked {
			c.failf("connection.unblocked has come without connection.blocked")
		}
		c.actor.Reach(unblocked)
		c.blocked = false
	default:
		if ch := c.channels[next.channel]; ch != nil {
			ch.handle(next)
		} else {
			c.failf("%v has come on channel %d, which is not open", m.ID(), next.channel)
		}
	}
}

// close ends the connection in order.
func (c *connection) close() {
	if c.err != nil {
		return
	}
	c.record.Leaves()
	if c.control.call(&amqp.ConnectionClose{ReplyCode: amqp.CodeReplySuccess}) != nil {
		c.record.Closed()
	}
	c.fail(errClosed)
}

// drop ends the socket. Unless both sides have agreed on the end, it hangs up.
func (c *connection) drop() {
	if c.socket == nil {
		return
	}
	c.record.HungUp() // The socket's last write may take a while.
	conn := c.socket.conn
	var closed *closure
	if c.err == errClosed || errors.As(c.err, &closed) {
		c.socket.end(func() { _ = conn.Close() })
	} else {
		c.socket.end(conn.HangUp)
	}
	c.socket = nil
	c.fail(errClosed)
}
