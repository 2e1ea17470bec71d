package amqp10server

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
	"github.com/mirrormq/mirrormq/internal/wire/convert"
)

const (
	// maxLoginFrame bounds the frames before the connection is open. One of them may hold a token.
	maxLoginFrame = 16 << 10
	minFrame      = 512
	// minIdleTimeout bounds how often a client can make the broker send a heartbeat.
	minIdleTimeout = 200 * time.Millisecond
)

// The codes of a SASL outcome.
const (
	saslOK      = 0
	saslRefused = 1
)

// handshake runs the connection until the broker's open. After an error, Farewell has the answer.
func (c *connection) handshake(ctx context.Context) error {
	if err := c.readHeader(amqp10.SASLHeader); err != nil {
		return err
	}
	identity, err := c.authenticate(ctx)
	if err == nil {
		err = c.readHeader(amqp10.ProtocolHeader)
	}
	if err == nil {
		err = c.Socket.WriteNow([]byte(amqp10.ProtocolHeader))
	}
	if err == nil {
		err = c.readFrame(amqp10.FrameAMQP, amqp10.Open)
	}
	if err != nil {
		return err
	}
	if refusal := c.open(identity); refusal != nil {
		if !c.isJavaClient() {
			c.Farewell = c.appendOpen(nil, true)
		}
		c.Farewell = appendClose(c.Farewell, refusal)
		return refusal
	}
	open := c.appendOpen(nil, false)
	c.Send(func(dst []byte) []byte { return append(dst, open...) })
	return nil
}

// readHeader expects a protocol header. It answers any other with the expected one, as section 2.2 demands.
func (c *connection) readHeader(want string) error {
	for len(c.Input.Unread()) < len(want) {
		if err := c.Fill(); err != nil {
			return err
		}
	}
	if got := c.Input.Unread()[:len(want)]; string(got) != want {
		c.Farewell = []byte(want)
		return fmt.Errorf("AMQP 1.0: got the protocol header %q, want %q: the client must log in with SASL", got, want)
	}
	c.Input.Discard(len(want))
	return nil
}

// readFrame reads a frame of the handshake into c.frame.
func (c *connection) readFrame(kind byte, performative uint64) error {
	for {
		size, err := c.frame.Cut(c.Input.Unread(), maxLoginFrame)
		c.Input.Discard(size)
		switch {
		case err == nil && size == 0:
			err = c.Fill()
		case err != nil, c.frame.Descriptor == 0:
		case c.frame.Type == kind && c.frame.Descriptor == performative:
			return nil
		default:
			err = fmt.Errorf("AMQP 1.0: got the performative %#x, want %#x", c.frame.Descriptor, performative)
		}
		if err != nil {
			return err
		}
	}
}

var supportedMechanisms = []string{loginconf.Plain, loginconf.External, loginconf.Anonymous}

// authenticate runs SASL.
func (c *connection) authenticate(ctx context.Context) (*login.Identity, error) {
	sasl := login.SASL{
		Allowed: c.server.Mechanisms, Supported: supportedMechanisms, Anonymous: c.server.Anonymous,
		Remote: c.Socket.Conn.RemoteAddr(), Certificate: c.Socket.Certificate(),
	}
	offer := amqp10.NewFrame([]byte(amqp10.SASLHeader), amqp10.FrameSASL, 0, amqp10.SASLMechanisms).Symbols(sasl.Offered()...).EndFrame()
	if err := c.Socket.WriteNow(offer); err != nil {
		return nil, err
	}
	if err := c.readFrame(amqp10.FrameSASL, amqp10.SASLInit); err != nil {
		return nil, err
	}
	outcome := func(code uint8) []byte {
		return amqp10.NewFrame(nil, amqp10.FrameSASL, 0, amqp10.SASLOutcome).Ubyte(code).EndFrame()
	}
	c.mechanism = string(c.frame.Fields[0].Bytes)
	c.Farewell = outcome(saslRefused)
	given, err := sasl.Credentials(c.mechanism, c.frame.Fields[1].Bytes)
	if err != nil {
		return nil, err
	}
	given.Page = c.Socket.Page
	identity, err := c.server.Authenticate(ctx, given.Over("AMQP 1-0", c.Socket.Conn))
	c.Socket.Conn.SetDeadline(time.Now().Add(transport.LoginTimeout)) // The login may have waited behind other logins.
	if errors.Is(err, base.ErrLoginUnchecked) {
		c.Farewell = nil // See recovery.go.
	}
	if err != nil {
		return nil, fmt.Errorf("user %q: %w", given.User, err)
	}
	c.Farewell = nil
	return identity, c.Socket.WriteNow(outcome(saslOK))
}

// open handles the client's open, which is in c.frame.
func (c *connection) open(identity *login.Identity) *fault {
	f := &c.frame.Fields
	c.container, c.frameSize = string(f[0].Bytes), int(min(f[2].Or(maxFrame), maxFrame))
	vhost, named := strings.CutPrefix(string(f[1].Bytes), "vhost:")
	c.vhost = "/"
	if named {
		c.vhost = vhost
	}
	// Some clients send only at the announced timeout, so the broker announces half of its own.
	c.Heartbeat.In, c.Heartbeat.Out = c.server.IdleTimeout/2, time.Duration(f[4].Or(0))*time.Millisecond
	switch {
	case c.frameSize < minFrame:
		return faultf(ofConnection, "frame-size-too-small", "max-frame-size %d is below %d", c.frameSize, minFrame)
	case c.Heartbeat.Out > 0 && c.Heartbeat.Out < minIdleTimeout:
		return faultf(ofConnection, "not-allowed", "idle-time-out must be 0, or at least %d ms", minIdleTimeout.Milliseconds())
	case c.isJavaClient() && c.server.Transport.Service.LacksMajority():
		return forced("%s has no majority of the brokers: try another broker", c.server.Broker)
	}
	properties, _ := convert.ToField(f[openProperties]).(amqp.Table)
	client := messaging.Client{
		User: identity.Name, Identity: identity, Vhost: c.vhost, Heartbeat: c.Heartbeat.Out / 2, Properties: properties,
		CountsAs:     figures.LabelAMQP10,
		HidesClosing: true, // The tests of RabbitMQ's JavaScript client take a closing connection for the new one.
	}
	if refusal := c.Connect(client, peer{&c.Socket, c}); refusal != nil {
		return faultOf(refusal)
	}
	return nil
}

func (c *connection) appendOpen(dst []byte, refuses bool) []byte {
	s := c.server
	pairs := []string{
		"product", "RabbitMQ", "version", CompatibleVersion, "node", s.Broker, "cluster_name", s.Transport.Service.Greeting().ClusterName,
		"broker", "MirrorMQ", "mirrormq_version", s.Version, "platform", runtime.Version(),
	}
	properties, start := amqp10.BeginCompound(nil)
	for pair := range slices.Chunk(pairs, 2) {
		properties = amqp10.AppendString(amqp10.AppendSymbol(properties, pair[0]), pair[1])
	}
	keys := len(pairs) / 2
	if refuses { // Qpid JMS then waits for the close.
		properties = amqp10.AppendBool(amqp10.AppendSymbol(properties, "amqp:connection-establishment-failed"), true)
		keys++
	}
	return amqp10.NewFrame(dst, amqp10.FrameAMQP, 0, amqp10.Open).Text(s.Broker).Null(1).Uint(maxFrame).Ushort(maxSessions-1).
		Uint(uint32(c.Heartbeat.In.Milliseconds())).Null(2).Symbols("LINK_PAIR_V1_0", "ANONYMOUS-RELAY").Null(1).
		Encoded(amqp10.EndMap(properties, start, keys)).EndFrame()
}
