package mqttserver

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/mqttstate"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/mqtt"
)

const (
	// maxConnect bounds the packet CONNECT, in bytes, as in RabbitMQ.
	maxConnect = 64 << 10
	// These are multiplied by the client's keep-alive in seconds. With a keep-alive of 60 s, the broker expects
	// input every 45 s, and ends the connection after 90 s of silence.
	keepAliveShare, silenceShare = 750 * time.Millisecond, 1500 * time.Millisecond
)

var errUnchecked = mqtt.Errorf(mqtt.Unavailable, "the broker can't check the login now: try again")

var subprotocols = []string{"mqtt", "mqttv3.1"}

// maxPacket returns the size of the largest packet that a client may send.
func (s *Server) maxPacket() int {
	if s.MaxPacket > 0 {
		return int(min(s.MaxPacket, mqtt.MaxSize))
	}
	return min(s.MaxMessage+s.MaxProperties, mqtt.MaxSize)
}

// handshake reads CONNECT, checks the login, and registers the connection with package messaging. The result
// points into the input.
func (c *connection) handshake(ctx context.Context, socket net.Conn, web *protocolconf.Web) (*mqtt.Connect, error) {
	c.maxSize = mqtt.MaxSize
	_, err := c.Open(ctx, c.server.Transport, socket, web, subprotocols)
	var p mqtt.Packet
	// Read until the input holds a whole packet. Until then, Cut returns the size 0.
	for size := 0; err == nil && size == 0; {
		p, size, err = mqtt.Cut(c.Input.Unread(), maxConnect)
		if err == nil && size == 0 {
			err = c.Fill()
		}
		c.Input.Discard(size)
	}
	if err != nil {
		return nil, err
	}
	connect, err := p.Connect()
	c.version = connect.Version // It is set even after an error, so that the refusal can have the right version.
	if err != nil {
		return nil, err
	}
	if err := c.negotiate(&connect); err != nil {
		return nil, err
	}
	identity, err := c.authenticate(ctx, &connect)
	if err != nil {
		return nil, err
	}
	if err := c.server.setForm(ctx); err != nil {
		return nil, err
	}
	keys := c.server.topicKeys()
	c.form, c.hasOldKeys = keys.Form, c.server.mayQueueOtherForms(keys)
	// When a will is due, the broker checks its user's rights again. That is possible only for rights that the topology
	// holds. "Own rights" come from another login backend, and are checked only at CONNECT.
	if !identity.HasOwnRights() {
		c.willUser = identity.Name
	}
	client := messaging.Client{
		User: identity.Name, Identity: identity, Vhost: c.vhost, ClientID: c.client, CountsAs: labelOf(c.version),
		Properties: amqp.Table{"client_id": c.client, "connection_name": c.client},
	}
	if refusal := c.Connect(client, peer{&c.Socket, c}); refusal != nil {
		return nil, refusal
	}
	return &connect, nil
}

// negotiate sets the connection's client id, limits, session expiry and keep-alive from CONNECT.
func (c *connection) negotiate(p *mqtt.Connect) error {
	s := c.server
	c.maxSize = min(p.Properties.Number(mqtt.MaximumSize, c.maxSize), c.maxSize)
	if _, found := p.Properties.Get(mqtt.AuthMethod); found {
		return mqtt.Errorf(mqtt.BadAuthMethod, "the broker has no enhanced authentication: send a password or a token")
	}
	c.client = p.ClientID
	switch {
	case len(c.client) > mqttstate.MaxClientID:
		return mqtt.Errorf(mqtt.BadClientID, "the client id has %d bytes, and the limit is %d", len(c.client), mqttstate.MaxClientID)
	case c.client == "" && !p.CleanStart && c.version < mqtt.V5:
		return mqtt.Errorf(mqtt.BadClientID, "a persistent session needs a client id")
	case c.client == "":
		c.client = rand.Text()
	}
	// Two kinds of clients may not want their own messages back. Before MQTT 5, a bridge (another broker) says so in
	// CONNECT. In MQTT 5, any client can subscribe with the option No Local. Both kinds get an origin, a hash by which
	// the broker recognizes their own messages. The hash's lowest bit is set, because 0 means no origin.
	c.isBridge = p.IsBridge && c.version < mqtt.V5
	c.sendsOrigin = c.isBridge
	if c.version == mqtt.V5 || c.isBridge {
		c.origin = topology.StableHash([]byte(c.client)) | 1
	}
	if c.version == mqtt.V5 {
		c.expiry = min(p.Properties.Number(mqtt.SessionExpiry, 0), s.MaxExpiry)
	} else if !p.CleanStart {
		c.expiry = s.MaxExpiry
	}
	window := min(p.Properties.Number(mqtt.ReceiveMaximum, s.Prefetch), s.Prefetch)
	aliases := min(p.Properties.Number(mqtt.AliasMaximum, 0), s.MaxAliases)
	c.sender.init(c, window, aliases)
	if p.KeepAlive > 0 {
		c.Heartbeat.In = time.Duration(p.KeepAlive) * keepAliveShare
		c.Heartbeat.MaxSilence = time.Duration(p.KeepAlive) * silenceShare
	}
	// While the broker doesn't read, as during an alarm, it sends PINGRESP unasked to keep the client connected. The
	// library mqtt.js postpones its PINGREQ at each PINGRESP, and so may send nothing in that time. The next flag
	// keeps the broker from disconnecting it for that silence.
	c.Heartbeat.PausesWhileStalled = true
	c.Heartbeat.OnSilence = func() { c.fail(errSilent) }
	return nil
}

var errSilent = mqtt.Errorf(mqtt.KeepAliveTimeout, "the client has sent nothing for 1.5 times its keep-alive")

// authenticate checks the login, and chooses the vhost as RabbitMQ does.
func (c *connection) authenticate(ctx context.Context, p *mqtt.Connect) (*login.Identity, error) {
	s, certificate := c.server, c.Socket.Certificate()
	given := login.Credentials{User: p.User, Password: p.Password, Remote: c.Socket.Conn.RemoteAddr(), Page: c.Socket.Page, Client: c.client}
	_, port, _ := net.SplitHostPort(c.Socket.Conn.LocalAddr().String())
	c.vhost, c.mechanism = s.mapped("mqtt_port_to_vhost_mapping", port, s.Vhost), "PLAIN"
	switch colon := strings.LastIndexByte(p.User, ':'); {
	case colon > 0 && !s.isWholeName(p.User, p.User[:colon]): // "vhost:user"
		c.vhost, given.User = p.User[:colon], p.User[colon+1:]
	case p.User != "" || p.Password != "": // An ordinary login needs no change.
	case certificate != nil && s.CertificateLogin:
		given.Certificate, c.mechanism = certificate, "EXTERNAL"
	case s.Anonymous:
		given.User, given.Password, given.IsImplicit = s.User, s.Password, true
	default:
		return nil, mqtt.Errorf(mqtt.BadLogin, "the client has sent no login, and anonymous logins are turned off")
	}
	given.Vhost = c.vhost
	identity, err := s.Authenticate(ctx, given.Over("MQTT", c.Socket.Conn))
	switch {
	case errors.Is(err, base.ErrLoginUnchecked):
		return nil, base.Logged(errUnchecked)
	case err != nil:
		return nil, base.Logged(mqtt.Errorf(mqtt.BadLogin, "the login was refused: see the broker's log"))
	case given.Certificate != nil:
		c.vhost = s.mapped("mqtt_default_vhosts", identity.Name, c.vhost)
	}
	return identity, nil
}

// isWholeName reports whether a login with colons is a plain user name, such as a MAC address, and not "vhost:user".
// The prefix is the part before the last colon.
func (s *Server) isWholeName(name, prefix string) (is bool) {
	s.Store.View(func(t *topology.State) {
		_, isVhost := t.Vhost(prefix)
		is = !isVhost && t.Users().Named(name) != nil
	})
	return is || s.IgnoresColons
}

// mapped looks a key up in a global parameter that maps keys to vhosts. It returns the argument "missing" if the key
// has no vhost.
func (s *Server) mapped(parameter, key, missing string) string {
	var value string
	s.Store.View(func(t *topology.State) { value = t.Parameters().Global(parameter) })
	var vhosts map[string]string
	if value == "" || json.Unmarshal([]byte(value), &vhosts) != nil || vhosts[key] == "" {
		return missing
	}
	return vhosts[key]
}

// accept takes the session, and answers CONNECT.
func (c *connection) accept(ctx context.Context, p *mqtt.Connect) error {
	plain, err := c.openChannel()
	if err != nil {
		return err
	}
	c.Plain = plain.Channel // the channel without confirms, for publishes of QoS 0
	present, err := c.takeSession(ctx, p)
	if err != nil {
		return err
	}
	s := c.server
	properties := mqtt.Properties(nil).WithNumber(mqtt.ReceiveMaximum, maxInbound).
		WithNumber(mqtt.AliasMaximum, s.MaxAliases).WithNumber(mqtt.MaximumSize, uint32(s.maxPacket()))
	if c.expiry != p.Properties.Number(mqtt.SessionExpiry, 0) {
		properties = properties.WithNumber(mqtt.SessionExpiry, c.expiry)
	}
	if p.ClientID == "" {
		properties = properties.With(mqtt.AssignedID, []byte(c.client))
	}
	c.send(func(dst []byte) []byte {
		c.pinged.Store(time.Now().Unix())
		c.accepted.Store(true)
		return mqtt.AppendConnAck(dst, c.version, present, mqtt.Success, properties)
	})
	c.sender.resume(c.owed.messages()) // The sender begins paused, so that no message precedes CONNACK.
	return nil
}

// sharedLabel is the protocol under which the metrics count the hubs and the wills, which serve all versions.
const sharedLabel = figures.LabelMQTT311

func labelOf(version mqtt.Version) string {
	switch version {
	case mqtt.V31:
		return figures.LabelMQTT31
	case mqtt.V311:
		return figures.LabelMQTT311
	}
	return figures.LabelMQTT5
}
