package stompserver

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
)

// maxLogin bounds the frame CONNECT, in bytes. It may hold a token.
const maxLogin = 16 << 10

var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}

// handshake runs the connection until CONNECTED.
func (c *connection) handshake(ctx context.Context, socket net.Conn) error {
	header, err := c.Open(ctx, c.server.Transport, socket, c.server.Web, subprotocols)
	if err != nil {
		return err
	}
	c.parser.Max = maxLogin
	f, err := c.readConnect()
	if err != nil {
		return err
	}
	c.parser.Max = stomp.MaxUnsized
	return c.connect(ctx, f, &http.Request{Header: header})
}

// readConnect returns the frame CONNECT. If the client may leave it out and does, readConnect returns an
// empty frame, and the first frame stays unread: it may be large, and no limit counts memory before the login.
func (c *connection) readConnect() (*stomp.Frame, error) {
	for {
		input := c.Input.Unread()
		if c.server.ImplicitConnect && handlers[string(stomp.Command(input))] != nil {
			c.parser = stomp.Parser{}
			return new(stomp.Frame), nil
		}
		f, used, err := c.parser.Cut(input)
		c.Input.Discard(used)
		switch {
		case err != nil:
			return nil, refuse("Bad frame", "%v", err)
		case f != nil && string(f.Command) != "CONNECT" && string(f.Command) != "STOMP":
			return nil, refuse("Illegal command", "You must log in using CONNECT first")
		case f != nil:
			return f, nil
		}
		if err := c.Fill(); err != nil {
			return nil, err
		}
	}
}

// connect handles CONNECT.
func (c *connection) connect(ctx context.Context, f *stomp.Frame, request *http.Request) error {
	if err := c.negotiate(f); err != nil {
		return err
	}
	given := c.credentials(f, request)
	if given.Certificate == nil { // As in RabbitMQ, the backends get the vhost only with a password.
		given.Vhost = f.Text("host", c.server.Vhost)
	}
	identity, err := c.server.Authenticate(ctx, given.Over("STOMP", c.Socket.Conn))
	switch {
	case errors.Is(err, base.ErrLoginUnchecked):
		return base.Logged(refuse("Login not checked", "The broker can't check the login now: try again"))
	case err != nil:
		return base.Logged(refuse("Bad CONNECT", "Access refused for user '%.255s'", given.User))
	}
	client := messaging.Client{User: identity.Name, Identity: identity, Vhost: f.Text("host", c.server.Vhost), Heartbeat: c.wantsBeats}
	client.PromisesAll = true // A receipt covers the earlier frames.
	client.CountsAs = "STOMP " + c.parser.Version.String()
	c.session = "session-" + rand.Text()
	client.Properties = amqp.Table{"session_id": c.session}
	if refusal := c.Connect(client, peer{&c.Socket, c}); refusal != nil {
		return loginRefusalOf(refusal)
	}
	c.vhost = client.Vhost
	c.Send(c.appendConnected)
	return nil
}

// loginRefusalOf returns the ERROR for a client that package messaging has not admitted. "Bad CONNECT" tells a client
// that its login is wrong, so a broker that only sends its clients away must not say it.
func loginRefusalOf(e *amqp.Error) *refusal {
	if e.Code == amqp.CodeConnectionForced {
		return refusalOf(e)
	}
	return refuse("Bad CONNECT", "%s", e.Text)
}

// negotiate chooses the version and the heartbeats.
func (c *connection) negotiate(f *stomp.Frame) error {
	accepted := strings.Split(strings.ReplaceAll(f.Text("accept-version", "1.0"), " ", ""), ",")
	versions := []stomp.Version{stomp.V12, stomp.V11, stomp.V10}
	i := slices.IndexFunc(versions, func(v stomp.Version) bool { return slices.Contains(accepted, v.String()) })
	if i < 0 {
		return refuse("Version mismatch", "Supported versions are 1.0,1.1,1.2\n")
	}
	c.parser.Version = versions[i]
	beats := f.Text("heart-beat", "0,0")
	sends, wants, _ := strings.Cut(beats, ",")
	for field, text := range map[*time.Duration]string{&c.Heartbeat.In: sends, &c.wantsBeats: wants} {
		ms, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
		if err != nil {
			return refuse("Invalid header", "heart-beat %.40q: want two numbers of milliseconds, such as 10000,10000", beats)
		}
		if ms > 0 {
			*field = max(time.Duration(ms)*time.Millisecond, time.Second)
		}
	}
	c.Heartbeat.Out = c.wantsBeats
	return nil
}

// credentials returns the frame's login. Without one, the certificate, the header Authorization or the
// default user stands in.
func (c *connection) credentials(f *stomp.Frame, request *http.Request) login.Credentials {
	s := c.server
	given := login.Credentials{User: f.Text("login", s.User), Remote: c.Socket.Conn.RemoteAddr(), Page: c.Socket.Page}
	if given.User == s.User {
		given.Password = s.Password
	}
	given.Password, c.mechanism = f.Text("passcode", given.Password), "PLAIN"
	_, hasPasscode := f.Header("passcode")
	given.IsImplicit = !hasPasscode
	if _, named := f.Header("login"); named {
		return given
	}
	if user, password, found := request.BasicAuth(); found && s.Web.HTTPLogin {
		given.User, given.Password, given.IsImplicit = user, password, true
	} else if certificate := c.Socket.Certificate(); certificate != nil && s.CertificateLogin {
		given.User, given.Certificate, c.mechanism = certificate.Subject.String(), certificate, "EXTERNAL"
	}
	return given
}
