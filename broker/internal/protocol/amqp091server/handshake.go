package amqp091server

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"runtime"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/amqp10"
)

const (
	// MinFrameMax is the lowest frame_max that AMQP allows (section 4.2.3).
	MinFrameMax = 4096
	// handshakeFrameMax bounds frames until frame_max is negotiated. A login's frame may hold a token.
	handshakeFrameMax = 16 << 10
)

// errNoLogin is returned when a client leaves after connection.start. The command line does that to
// learn the broker's ports.
var errNoLogin = errors.New("the client left without a login")

// errAMQP10 is returned for a client of another server.
var errAMQP10 = errors.New("the client speaks AMQP 1.0")

// session holds the parameters negotiated in the handshake.
type session struct {
	mechanism       string
	channelMax      uint16
	frameMax        uint32
	can             capabilities
	ignoresCancels  bool
	hearsDuplicates bool // see duplicatesProperty
	getsPulse       bool
}

// capabilities lists the optional parts of the protocol that a client understands.
type capabilities struct {
	blocked      bool // connection.blocked
	cancelNotify bool // basic.cancel from the broker (consumer_cancel_notify)
	authFailure  bool // connection.close after a refused login (authentication_failure_close)
}

func clientCapabilities(properties amqp.Table) capabilities {
	table, _ := properties["capabilities"].(amqp.Table)
	is := func(name string) bool {
		yes, _ := table[name].(bool)
		return yes
	}
	return capabilities{is("connection.blocked"), is("consumer_cancel_notify"), is("authentication_failure_close")}
}

// clusterNodesKey is the server property that lists the client URLs of the cluster's brokers,
// without user and vhost: strings such as "amqp://10.0.0.7:5672". RabbitMQ has no such property,
// and RabbitMQ's client libraries ignore it.
const clusterNodesKey = "cluster_nodes"

// partitionKey is the server property of a broker without a majority. The Go SDK prefers other brokers.
const partitionKey = "mirrormq_cut_off"

// With these properties the Go SDK leaves a frozen broker before its heartbeat ends. It has its own copies of the names.
const (
	// pulseKey is true in the properties of a client that wants a heartbeat every second.
	pulseKey = "mirrormq_wants_pulse"
	// brokerKey has this broker's name, and givenUpKey the names of the brokers that the cluster has given up.
	brokerKey  = "mirrormq_broker"
	givenUpKey = "mirrormq_given_up"
	// pulseInterval is such a client's longest heartbeat interval. The broker sends two heartbeats in each.
	pulseInterval = 2 * time.Second
)

// CompatibleVersion is the RabbitMQ version whose behaviour clients can expect.
const CompatibleVersion = "3.13.7"

// serverProperties returns the properties sent in connection.start.
func serverProperties(c Config) amqp.Table {
	ports := amqp.Table{}
	for scheme, port := range c.Ports {
		ports[scheme] = int32(port)
	}
	return amqp.Table{
		apitypes.PortsProperty: ports,
		"capabilities": amqp.Table{
			"publisher_confirms":           true,
			"exchange_exchange_bindings":   true,
			"basic.nack":                   true,
			"consumer_cancel_notify":       true,
			"connection.blocked":           true,
			"consumer_priorities":          true,
			"authentication_failure_close": true,
			"per_consumer_qos":             true,
			"direct_reply_to":              true,
			"mirrormq_named_readers":       true,
			entry.ReleaseCapability:        true,
			reasonsCapability:              true,
			receiptsCapability:             true,
		},
		// Clients choose their behaviour by product and version. For example, if the product is not
		// RabbitMQ, kombu assumes that the whole connection shares one prefetch limit.
		"product":          "RabbitMQ",
		"version":          CompatibleVersion,
		"broker":           "MirrorMQ",
		"mirrormq_version": c.Version,
		"platform":         runtime.Version(),
		"copyright":        "MirrorMQ contributors",
		"information":      "Licensed under the Apache License 2.0",
	}
}

// propertiesFor returns the server properties for a client at an address.
func (s *Server) propertiesFor(client net.Addr) amqp.Table {
	properties := maps.Clone(s.properties)
	greeting := s.Service.Greeting()
	properties["cluster_name"] = greeting.ClusterName
	if greeting.ClusterID != "" {
		properties[entry.ClusterIDProperty] = greeting.ClusterID
	}
	capabilities := maps.Clone(properties["capabilities"].(amqp.Table))
	for _, name := range greeting.ForLinks {
		capabilities[name] = true
	}
	properties["capabilities"] = capabilities
	if s.Service.LacksMajority() {
		properties[partitionKey] = true
	} else if names := s.config.GivenUp(); len(names) > 0 {
		properties[givenUpKey] = names
	}
	if s.config.IsReplaceable() {
		properties[brokerKey] = s.config.Broker
	}
	if nodes := s.config.ClientAddresses(client); len(nodes) > 0 {
		properties[clusterNodesKey] = nodes
	}
	return properties
}

// handshake runs the connection from the protocol header until connection.open-ok. During the
// handshake only the calling goroutine uses the socket. On an error, handshake sends the client the
// same reply as RabbitMQ would.
func (c *connection) handshake(ctx context.Context, name string) error {
	c.socket.Conn.SetDeadline(time.Now().Add(c.server.config.HandshakeTimeout))
	if err := c.socket.ShakeHands(ctx, c.server.Handshakes); err != nil {
		return err
	}
	if web := c.server.web; web != nil {
		if err := c.socket.UpgradeToAMQP(web, frameSize); err != nil {
			return err
		}
	}
	if err := c.reader.ProtocolHeader(); err != nil {
		if errors.Is(err, amqp.ErrProtocolHeader) {
			if header := string(c.reader.Unread()[:len(amqp10.SASLHeader)]); c.server.config.AMQP10 != nil && (header == amqp10.SASLHeader || header == amqp10.ProtocolHeader) {
				return errAMQP10
			}
			c.socket.WriteNow([]byte(amqp.ProtocolHeader))
			c.awaitClose()
		}
		return err
	}
	client := messaging.Client{Name: name, Log: c.log, HasTLS: c.socket.HasTLS()}
	_, client.InProcess = c.socket.Conn.(inProcessConn)
	if err := c.authenticate(ctx, &client); err != nil {
		return err
	}
	if err := c.tune(&client); err != nil {
		return err
	}
	if err := c.connectionOpen(client); err != nil {
		return err
	}
	err := c.socket.Conn.SetDeadline(time.Time{})
	if err != nil { // Another goroutine has just closed the socket.
		c.Withdraw()
	}
	return err
}

// writeMethod writes a method on channel 0.
func (c *connection) writeMethod(m amqp.Method) error {
	return c.socket.WriteNow(amqp.AppendMethod(nil, 0, m))
}

// readMethod reads the next method on channel 0 into m. The method must be of m's type.
func (c *connection) readMethod(m amqp.Method) error {
	for {
		frame, err := c.reader.Next()
		if err != nil {
			return err
		}
		if frame.Type == amqp.FrameHeartbeat {
			continue
		}
		id, arguments, err := amqp.CutMethod(frame.Payload)
		if err != nil {
			return err
		}
		if frame.Type != amqp.FrameMethod || frame.Channel != 0 || id != m.ID() {
			return fmt.Errorf("expected %v, got frame type %d on channel %d, method %v", m.ID(), frame.Type, frame.Channel, id)
		}
		return m.Parse(arguments)
	}
}

// refuse closes the connection with e and returns e.
func (c *connection) refuse(e *amqp.Error) error {
	if err := c.writeMethod(e.ConnectionClose()); err != nil {
		return e
	}
	c.awaitClose()
	return e
}

// awaitClose waits at most CloseTimeout for the client to close the socket. If the broker closed a
// socket with unread input, TCP would reset the connection, and the client might lose the broker's
// last frames.
func (c *connection) awaitClose() {
	c.socket.Conn.SetReadDeadline(time.Now().Add(transport.CloseTimeout))
	if _, wrapped := c.socket.Conn.(interface{ NetConn() net.Conn }); !wrapped || c.socket.Web != nil { // not over bare TLS or PROXY
		c.socket.CloseWrite()
	}
	var sink [512]byte
	for total := 0; total < handshakeFrameMax; {
		n, err := c.socket.Conn.Read(sink[:])
		if err != nil {
			return
		}
		total += n
	}
}

var (
	supportedMechanisms = []string{loginconf.Plain, loginconf.AMQPlain, loginconf.External}
	passwordMechanisms  = []string{loginconf.Plain, loginconf.AMQPlain}
)

// sasl describes how this client can log in.
func (c *connection) sasl() login.SASL {
	allowed := c.server.config.Mechanisms
	if _, isLink := c.socket.Conn.(inProcessConn); isLink { // A link has no certificate, and must work even if clients need one.
		allowed = passwordMechanisms
	}
	return login.SASL{
		Allowed: allowed, Supported: supportedMechanisms,
		Remote: c.socket.Conn.RemoteAddr(), Certificate: c.socket.Certificate(),
	}
}

// authenticate sends connection.start and checks the credentials of start-ok.
func (c *connection) authenticate(ctx context.Context, client *messaging.Client) error {
	sasl := c.sasl()
	start := &amqp.ConnectionStart{
		VersionMajor: 0, VersionMinor: 9, ServerProperties: c.server.propertiesFor(c.socket.Conn.RemoteAddr()),
		Mechanisms: strings.Join(sasl.Offered(), " "), Locales: "en_US",
	}
	if err := c.writeMethod(start); err != nil {
		return err
	}
	var ok amqp.ConnectionStartOk
	if err := c.readMethod(&ok); errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errNoLogin
	} else if err != nil {
		return err
	}
	s := &c.session
	s.mechanism, s.can = ok.Mechanism, clientCapabilities(ok.ClientProperties)
	s.ignoresCancels = ignoresCancels(ok.ClientProperties, s.can)
	s.hearsDuplicates = ok.ClientProperties[duplicatesProperty] == true
	s.getsPulse = ok.ClientProperties[pulseKey] == true && start.ServerProperties[brokerKey] != nil
	// The Rust client lapin writes nothing between connection.blocked and connection.unblocked, and RabbitMQ
	// tolerates that. Only the product name distinguishes lapin from a client that hangs.
	c.heartbeat.PausesWhileBlocked = ok.ClientProperties["product"] == "lapin"
	given, err := sasl.Credentials(ok.Mechanism, []byte(ok.Response))
	if err != nil {
		return err
	}
	given.Page = c.socket.Page
	err = c.admit(ctx, given, client)
	c.socket.Conn.SetDeadline(time.Now().Add(c.server.config.HandshakeTimeout)) // The login may have waited behind other logins.
	if err != nil {
		// Clients give up after a 403, but reconnect if the socket is just closed. So send no 403 if the
		// broker could not check the login.
		if s.can.authFailure && !errors.Is(err, base.ErrLoginUnchecked) {
			c.refuse(amqp.AccessRefused("Login was refused using authentication mechanism %s. For details see the broker logfile.", ok.Mechanism).OnConnection())
		}
		return fmt.Errorf("user %q: %w", given.User, err)
	}
	client.Properties, client.HearsCancels = ok.ClientProperties, s.can.cancelNotify
	client.SharesChannels = true
	return nil
}

// admit authenticates the user, unless the connection is in-process.
func (c *connection) admit(ctx context.Context, given login.Credentials, client *messaging.Client) (err error) {
	if conn, ok := c.socket.Conn.(inProcessConn); ok && conn.user.Name != "" && conn.user.Name == given.User {
		client.Identity = conn.user
	} else if client.Identity, err = c.server.config.Authenticate(ctx, given.Over("AMQP 0-9-1", c.socket.Conn)); err != nil {
		return err
	}
	client.User = client.Identity.Name
	return nil
}

// tune negotiates the limits of the connection.
func (c *connection) tune(client *messaging.Client) error {
	config := c.server.config
	offer := &amqp.ConnectionTune{
		ChannelMax: config.ChannelMax, FrameMax: config.FrameMax,
		Heartbeat: uint16(config.Heartbeat / time.Second),
	}
	if err := c.writeMethod(offer); err != nil {
		return err
	}
	var ok amqp.ConnectionTuneOk
	if err := c.readMethod(&ok); err != nil {
		return err
	}
	var refusal *amqp.Error
	c.session.channelMax, c.session.frameMax, refusal = negotiate(offer, &ok)
	if refusal != nil {
		return c.refuse(refusal)
	}
	client.Heartbeat = time.Duration(ok.Heartbeat) * time.Second
	c.heartbeat.Out, c.heartbeat.In = client.Heartbeat, client.Heartbeat
	if c.session.getsPulse {
		c.heartbeat.Out = min(cmp.Or(client.Heartbeat, pulseInterval), pulseInterval)
	}
	c.reader.SetMaxFrame(c.session.frameMax)
	return nil
}

// negotiate returns the limits that both sides must obey. A value of 0 from the client means that
// the client has no limit of its own.
func negotiate(offer *amqp.ConnectionTune, ok *amqp.ConnectionTuneOk) (channelMax uint16, frameMax uint32, refusal *amqp.Error) {
	channelMax, frameMax = cmp.Or(ok.ChannelMax, offer.ChannelMax), cmp.Or(ok.FrameMax, offer.FrameMax)
	const refused = "negotiated %s = %d is %s than the %s allowed value (%d)"
	switch {
	case channelMax > offer.ChannelMax:
		refusal = amqp.NotAllowed(refused, "channel_max", channelMax, "higher", "maximum", offer.ChannelMax)
	case frameMax > offer.FrameMax:
		refusal = amqp.NotAllowed(refused, "frame_max", frameMax, "higher", "maximum", offer.FrameMax)
	case frameMax < MinFrameMax:
		refusal = amqp.NotAllowed(refused, "frame_max", frameMax, "lower", "minimum", MinFrameMax)
	}
	return channelMax, frameMax, refusal
}

// connectionOpen connects the client to the messaging service.
func (c *connection) connectionOpen(client messaging.Client) error {
	var open amqp.ConnectionOpen
	if err := c.readMethod(&open); err != nil {
		return err
	}
	client.Vhost = open.VirtualHost
	// Connect before sending open-ok, so that a client finds its own connection in the list.
	var refusal *amqp.Error
	c.Connection, refusal = c.server.Service.Connect(client, peer{&c.socket, c})
	if client.Identity != nil && client.Identity.HasOwnRights() { // A remote backend may have taken its time.
		c.socket.Conn.SetDeadline(time.Now().Add(c.server.config.HandshakeTimeout))
	}
	if refusal != nil {
		return c.refuse(refusal.At(amqp.IDConnectionOpen))
	}
	c.server.Opened(c.socket.Conn, c.Connection)
	if err := c.writeMethod(&amqp.ConnectionOpenOk{}); err != nil {
		c.Withdraw()
		return err
	}
	return nil
}
