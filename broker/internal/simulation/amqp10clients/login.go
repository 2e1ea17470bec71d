package amqp10clients

import (
	"bufio"
	"maps"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	wire "github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

// The codes of a SASL outcome.
const (
	saslOK      = 0
	saslRefused = 1
)

// The positions of the fields of open.
const (
	openContainerID = 0
	openHostname    = 1
	openFrameSize   = 2
	openIdleTimeout = 4
)

// connect returns an open connection to a random broker, or one that is over.
func connect(a *stage.Actor) *connection {
	c := dial(a)
	c.login()
	c.open(nil)
	return c
}

// dial returns a connection before its handshake. The caller must call hangUp in the end.
func dial(a *stage.Actor) *connection {
	c := &connection{Actor: a, frameSize: stage.Pick(a, []uint32{512, 4096, 128 << 10}), sessions: map[uint16]*session{}}
	socket, err := a.Dial(stage.AMQP)
	if err != nil {
		c.abandon("can't connect: %v", err)
		return c
	}
	c.socket = socket
	c.input = bufio.NewReader(socket)
	return c
}

func (c *connection) login() {
	if code := c.authenticate("PLAIN", "\x00guest\x00guest"); code != saslOK {
		c.failf("the login has the outcome %d", code)
	}
}

// authenticate returns the code of the SASL outcome.
func (c *connection) authenticate(mechanism symbol, response string) uint32 {
	c.exchangeHeaders(wire.SASLHeader, wire.SASLHeader)
	if offer := c.readInHandshake(wire.SASLMechanisms); !offer[0].Has("PLAIN") {
		c.failf("the broker doesn't offer PLAIN")
	}
	c.write(wire.FrameSASL, 0, composite(wire.SASLInit, mechanism, []byte(response)), nil)
	return c.readInHandshake(wire.SASLOutcome)[0].Or(saslOK)
}

// open sends open with the given fields in place of the usual ones, and starts the reader.
func (c *connection) open(unusual fields) {
	open := fields{openContainerID: c.Name, openFrameSize: c.frameSize, openIdleTimeout: uint32(idleTimeout.Milliseconds())}
	maps.Copy(open, unusual)
	c.exchangeHeaders(wire.ProtocolHeader, wire.ProtocolHeader)
	c.write(wire.FrameAMQP, 0, section(wire.Open, open), nil)
	c.readInHandshake(wire.Open)
	if c.over {
		return
	}
	c.pulse = time.NewTicker(idleTimeout / 2)
	c.frames = make(chan *wire.Frame, maxUnhandled)
	go c.read()
}

func (c *connection) exchangeHeaders(ours, want string) {
	c.output = append(c.output, ours...)
	c.flush()
	if c.over {
		return
	}
	got, err := c.readBytes(nil, len(want))
	if err != nil {
		c.abandon("gets no protocol header: %v", err)
	} else if string(got) != want {
		c.failf("got the protocol header %q, want %q", got, want)
	}
}

func (c *connection) readInHandshake(performative uint64) wire.Fields {
	c.flush()
	if c.over {
		return wire.Fields{}
	}
	f, err := c.readFrame()
	if err != nil {
		c.abandon("loses its connection in the handshake: %v", err)
		return wire.Fields{}
	}
	if f.Descriptor != performative {
		c.failf("got the performative %#x in the handshake, want %#x", f.Descriptor, performative)
	}
	return f.Fields
}
