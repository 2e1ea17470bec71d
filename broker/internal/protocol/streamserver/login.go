package streamserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	proto "github.com/mirrormq/mirrormq/internal/wire/streamproto"
)

// maxLogin bounds the frames of the handshake, in bytes. One may hold a token.
const maxLogin = 16 << 10

// handshake runs the connection until it has answered Open.
func (c *connection) handshake(ctx context.Context, socket net.Conn) error {
	_, err := c.Open(ctx, c.server.Transport, socket, nil, nil)
	client := messaging.Client{CountsAs: figures.LabelStream}
	for err == nil && c.Connection == nil {
		var used int
		if used, err = c.cut(maxLogin); err == nil && used == 0 {
			err = c.Fill()
		} else if err == nil {
			err = c.greet(ctx, &client)
		}
	}
	return err
}

// greet handles a frame of the handshake.
func (c *connection) greet(ctx context.Context, client *messaging.Client) error {
	r, s := &c.request, c.server
	switch loggedIn := client.Identity != nil; {
	case r.Key == proto.Heartbeat:
		return nil
	case r.Key == proto.PeerProperties && !loggedIn:
		client.Properties = shownProperties(r.Properties)
		c.isJavaScript = r.Properties["platform"] == "javascript"
		return c.Socket.WriteNow(c.appendAnswer(nil, proto.OK, map[string]string{
			"product": "RabbitMQ", "version": s.CompatibleVersion, "broker": "MirrorMQ", "mirrormq_version": s.Version,
			"platform": runtime.Version(), "cluster_name": s.Transport.Service.Greeting().ClusterName,
		}))
	case r.Key == proto.SASLHandshake:
		return c.Socket.WriteNow(c.appendAnswer(nil, proto.OK, c.sasl().Offered()))
	case r.Key == proto.SASLAuthenticate && !loggedIn:
		if err := c.authenticate(ctx, client); err != nil {
			c.Farewell = c.appendAnswer(nil, codeOf(err))
			return err
		}
		return c.Socket.WriteNow(proto.AppendFrame(c.appendAnswer(nil, proto.OK), proto.Tune, uint32(s.frameMax()), s.Heartbeat))
	case r.Key&^proto.Response == proto.Tune && loggedIn:
		client.Heartbeat = time.Duration(min(r.Heartbeat, 1<<16)) * time.Second
		c.Heartbeat.In, c.Heartbeat.Out = client.Heartbeat, client.Heartbeat
		return nil
	case r.Key == proto.Open && loggedIn:
		client.Vhost = r.Text
		if refusal := c.Connect(*client, peer{&c.Socket, c}); refusal != nil {
			// A broker that sends its clients away closes without an answer, because they take that code as final.
			if refusal.Code != amqp.CodeConnectionForced {
				c.Farewell = c.appendAnswer(nil, proto.VhostRefused)
			}
			return refusal
		}
		host, port, _ := net.SplitHostPort(s.Advertised(s.scheme)[s.Broker])
		c.answer(proto.OK, map[string]string{"advertised_host": host, "advertised_port": port})
		return nil
	}
	return fmt.Errorf("the command %#x is out of place in the handshake", uint16(r.Key))
}

// shownProperties returns the properties that the HTTP API shows.
func shownProperties(given map[string]string) amqp.Table {
	shown := amqp.Table{}
	for key, value := range given {
		if len(key) <= maxName {
			shown[key] = value
		}
	}
	return shown
}

var supportedMechanisms = []string{loginconf.Plain, loginconf.External}

// sasl describes how this client can log in.
func (c *connection) sasl() login.SASL {
	return login.SASL{
		Allowed: c.server.Mechanisms, Supported: supportedMechanisms,
		Remote: c.Socket.Conn.RemoteAddr(), Certificate: c.Socket.Certificate(),
	}
}

// credentials reads the request SASLAuthenticate. An error wraps the code for the answer.
func (c *connection) credentials() (login.Credentials, error) {
	given, err := c.sasl().Credentials(c.request.Text, c.request.Secret)
	switch {
	case errors.Is(err, login.ErrNotOffered):
		return given, fmt.Errorf("%w: %w", err, proto.UnknownMechanism)
	case err != nil:
		return given, fmt.Errorf("%w: %w", err, proto.SASLError)
	}
	return given, nil
}

func (c *connection) authenticate(ctx context.Context, client *messaging.Client) error {
	given, err := c.credentials()
	if err != nil {
		return err
	}
	identity, err := c.server.Authenticate(ctx, given.Over("stream", c.Socket.Conn))
	if err != nil {
		return base.Logged(refusalOf(err))
	}
	client.User, client.Identity = identity.Name, identity
	c.mechanism, c.user = c.request.Text, cmp.Or(given.User, identity.Name)
	c.hasToken = identity.Step.Authn == loginconf.OAuth
	return nil
}

// refusalOf returns the code for a failed login. Clients give up after LoginRefused, so an unchecked login gets another.
func refusalOf(err error) error {
	if errors.Is(err, base.ErrLoginUnchecked) {
		return proto.InternalError
	}
	return proto.LoginRefused
}

// renew handles SASLAuthenticate on an open connection. A refusal ends the connection. Otherwise the
// publishers end whose permissions are gone. Package messaging checks the subscriptions.
func (c *connection) renew(ctx context.Context) {
	given, err := c.credentials()
	switch {
	case c.request.Text != c.mechanism:
		err = proto.MechanismChanged
	case err != nil:
	case c.hasToken:
		if c.Renew(given.Password) != nil {
			err = proto.LoginRefused
		}
	case given.Certificate == nil && given.User != c.user:
		err = proto.UserChanged
	default:
		c.WaitFor(func() { _, err = c.server.Authenticate(ctx, given) })
		if err != nil {
			err = refusalOf(err)
		}
	}
	c.answer(codeOf(err))
	if err != nil {
		c.Fail(amqp.NotAllowed("the new secret is refused: %v", err))
		return
	}
	for _, p := range base.InKeyOrder(c.publishers) {
		p.endIfRefused(users.Write)
	}
}
