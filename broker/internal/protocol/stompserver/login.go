package stompserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/messaging"
	"github.com/mirrormq/mirrormq/broker/internal/protocol/transport"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/wire/stomp"
	"github.com/mirrormq/mirrormq/internal/wire/websocket"
)

// maxLogin bounds the frame CONNECT, in bytes. It may hold a token.
const maxLogin = 16 << 10

var subprotocols = []string{"v12.stomp", "v11.stomp", "v10.stomp"}

// handshake runs the connection until CONNECTED. It returns the first frame if that is not CONNECT.
func (c *connection) handshake(ctx context.Context, name string) (first *stomp.Frame, err error) {
	c.socket.Conn.SetDeadline(time.Now().Add(transport.LoginTimeout))
	if err := c.socket.ShakeHands(ctx); err != nil {
		return nil, err
	}
	var request http.Request
	if c.input.Open(c.socket.Conn); c.server.Web != nil {
		if request.Header, err = websocket.Upgrade(c.socket.Conn, c.server.Web.Path, subprotocols); err != nil {
			return nil, fmt.Errorf("websocket: %w", err)
		}
		c.web = &websocket.Reader{From: c.socket.Conn}
		c.input.Open(c.web)
	}
	if c.parser.Max = maxLogin; c.server.ImplicitConnect {
		c.parser.Max = stomp.MaxUnsized
	}
	f, err := c.readFirst()
	if err != nil {
		return nil, err
	}
	switch command := string(f.Command); {
	case command == "CONNECT" || command == "STOMP":
	case c.server.ImplicitConnect && handlers[command] != nil:
		first, f = f, new(stomp.Frame)
	default:
		return nil, refuse("Illegal command", "You must log in using CONNECT first")
	}
	c.parser.Max = stomp.MaxUnsized
	return first, c.connect(ctx, f, messaging.Client{Name: name, Log: c.log, HearsCancels: true, WholeBodies: true}, &request)
}

func (c *connection) readFirst() (*stomp.Frame, error) {
	for {
		f, used, err := c.parser.Cut(c.input.Unread())
		if c.input.Discard(used); err != nil {
			return nil, refuse("Bad frame", "%v", err)
		} else if f != nil {
			return f, nil
		}
		if err := c.fill(func(pong []byte) { _ = c.socket.WriteNow(pong) }); err != nil { // The next read fails too.
			return nil, err
		}
	}
}

// connect handles CONNECT.
func (c *connection) connect(ctx context.Context, f *stomp.Frame, client messaging.Client, request *http.Request) (err error) {
	if err := c.negotiate(f); err != nil {
		return err
	}
	given := c.credentials(f, request)
	client.Identity, err = c.server.Authenticate(ctx, given)
	c.socket.Conn.SetDeadline(time.Time{}) // The login may have waited behind other logins.
	switch {
	case errors.Is(err, base.ErrLoginUnchecked):
		return base.Logged(refuse("Login not checked", "The broker can't check the login now: try again"))
	case err != nil:
		return base.Logged(refuse("Bad CONNECT", "Access refused for user '%.255s'", given.User))
	}
	client.User, client.Vhost, client.Heartbeat = client.Identity.Name, f.Text("host", c.server.Vhost), c.heartbeat.Out
	connection, refusal := c.server.Transport.Service.Connect(client, peer{&c.socket, c})
	if refusal != nil {
		return refuse("Bad CONNECT", "%s", refusal.Text)
	}
	c.Connection, c.session = connection, "session-"+rand.Text()
	c.server.Transport.Opened(c.socket.Conn, connection)
	c.Send(c.appendConnected)
	return nil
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
	for field, text := range map[*time.Duration]string{&c.heartbeat.In: sends, &c.heartbeat.Out: wants} {
		ms, err := strconv.ParseUint(strings.TrimSpace(text), 10, 32)
		if err != nil {
			return refuse("Invalid header", "heart-beat %.40q: want two numbers of milliseconds, such as 10000,10000", beats)
		}
		if ms > 0 {
			*field = max(time.Duration(ms)*time.Millisecond, time.Second)
		}
	}
	return nil
}

// credentials returns the frame's login. Without one, the certificate, the header Authorization or the
// default user stands in.
func (c *connection) credentials(f *stomp.Frame, request *http.Request) login.Credentials {
	s := c.server
	given := login.Credentials{User: f.Text("login", s.User), Remote: c.socket.Conn.RemoteAddr(), Origin: request.Header.Get("Origin")}
	if given.User == s.User {
		given.Password = s.Password
	}
	given.Password, c.mechanism = f.Text("passcode", given.Password), "PLAIN"
	if _, named := f.Header("login"); named {
		return given
	}
	if user, password, found := request.BasicAuth(); found && s.Web.HTTPLogin {
		given.User, given.Password = user, password
	} else if certificate := c.socket.Certificate(); certificate != nil && s.CertificateLogin {
		given.User, given.Certificate, c.mechanism = certificate.Subject.String(), certificate, "EXTERNAL"
	}
	return given
}
