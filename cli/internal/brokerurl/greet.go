package brokerurl

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const (
	// nudgeTime is how long a listener may ignore AMQP's header before it gets the end of a line. An
	// HTTP server answers only after a whole line.
	nudgeTime = 50 * time.Millisecond
	// maxGreeting bounds what a listener may send, in bytes.
	maxGreeting = 1 << 20
)

// errForeign is returned for a listener that is neither AMQP nor HTTP.
var errForeign = errors.New("it answers neither as AMQP nor as HTTP")

// errLoginRefused is returned when an HTTP API refuses a login.
var errLoginRefused = errors.New("it refuses the login")

// greeting is what a listener tells a client that has not logged in. RabbitMQ tells no ports.
type greeting struct {
	apitypes.Ports
	protocol Protocol
}

// Identify returns the address with the scheme that its port really speaks, whatever the address
// says. It sends no login. If TLS answers but its handshake fails, Identify returns an address with
// TLS and without a protocol, beside the error.
func Identify(ctx context.Context, a Address) (Address, error) {
	g, err := a.at("", false, a.port).sniff(ctx)
	if err == nil || ctx.Err() != nil || isDialError(err) {
		return a.at(g.protocol, false, a.port), err
	}
	// A TLS listener closes the connection, or answers with an alert.
	secure := a.at("", true, a.port)
	g, err = secure.sniff(ctx)
	var untrusted *tls.CertificateVerificationError
	var alert *net.OpError
	if err == nil || errors.As(err, &untrusted) || (errors.As(err, &alert) && alert.Op == "remote error") {
		return secure.at(g.protocol, true, a.port), err
	}
	return a.at("", false, a.port), errForeign
}

// IsUnknownAuthority reports whether a TLS handshake has failed because no known CA signed the certificate.
func IsUnknownAuthority(err error) bool { return errors.As(err, new(x509.UnknownAuthorityError)) }

func isDialError(err error) bool {
	var failed *net.OpError
	return errors.As(err, &failed) && failed.Op == "dial"
}

// greet asks a listener for the broker's ports. It fails if the listener speaks another protocol.
func (a Address) greet(ctx context.Context) (g greeting, err error) {
	if a.Protocol == HTTP {
		g.protocol = HTTP
		return g, a.get(ctx, "/ports", false, &g.Ports)
	}
	if g, err = a.sniff(ctx); err == nil && g.protocol != AMQP {
		err = errors.New("it answers as HTTP")
	}
	return g, err
}

func (a Address) tlsConfig() (*tls.Config, error) {
	config, err := TLSConfig(a.query)
	if err == nil {
		config.ServerName = cmp.Or(config.ServerName, a.host)
	}
	return config, err
}

// dial opens a connection, with TLS if the address has it.
func (a Address) dial(ctx context.Context) (net.Conn, error) {
	if !a.TLS {
		return new(net.Dialer).DialContext(ctx, "tcp", a.HostPort())
	}
	config, err := a.tlsConfig()
	if err != nil {
		return nil, err
	}
	return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", a.HostPort())
}

// sniff sends AMQP's header, and reads from the answer whether the listener speaks AMQP or HTTP.
func (a Address) sniff(ctx context.Context) (greeting, error) {
	conn, err := a.dial(ctx)
	if err != nil {
		return greeting{}, err
	}
	defer func() { _ = conn.Close() }()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()
	if _, err := io.WriteString(conn, amqp.ProtocolHeader); err != nil {
		return greeting{}, err
	}
	nudge := time.AfterFunc(nudgeTime, func() { _, _ = io.WriteString(conn, "\r\n") }) // The read reports a failure.
	r := bufio.NewReader(conn)
	start, err := r.Peek(len("HTTP"))
	nudge.Stop()
	switch {
	case err != nil:
		return greeting{}, err
	case string(start) == "HTTP":
		return greeting{protocol: HTTP}, nil
	case start[0] != amqp.FrameMethod:
		return greeting{}, errForeign
	}
	return readStart(r)
}

// readStart reads the method connection.start.
func readStart(r io.Reader) (greeting, error) {
	frame, err := amqp.NewReader(r, maxGreeting).Next()
	if err != nil {
		return greeting{}, err
	}
	var start amqp.ConnectionStart
	id, arguments, err := amqp.CutMethod(frame.Payload)
	if err != nil || id != start.ID() || start.Parse(arguments) != nil {
		return greeting{}, errForeign
	}
	g := greeting{protocol: AMQP, Ports: apitypes.Ports{Ports: map[string]int{}}}
	g.Cluster, _ = start.ServerProperties[entry.ClusterIDProperty].(string)
	ports, _ := start.ServerProperties[apitypes.PortsProperty].(amqp.Table)
	for scheme, value := range ports {
		if port, is := value.(int32); is {
			g.Ports.Ports[scheme] = int(port)
		}
	}
	return g, nil
}

// get decodes the JSON at a path into v. If the server has nothing of the kind, get leaves v alone.
// It follows no redirect.
func (a Address) get(ctx context.Context, path string, login bool, v any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, a.String()+a.prefix+path, nil)
	if err != nil {
		return err
	}
	if login {
		r.SetBasicAuth(a.User(), a.password())
	}
	transport := &http.Transport{DisableKeepAlives: true}
	if transport.TLSClientConfig, err = a.tlsConfig(); err != nil {
		return err
	}
	answer, err := transport.RoundTrip(r)
	if err != nil {
		return err
	}
	defer func() { _ = answer.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(answer.Body, maxGreeting))
	switch {
	case answer.StatusCode == http.StatusOK:
		_ = json.Unmarshal(text, v) // A proxy may answer every path with a page.
	case answer.StatusCode == http.StatusUnauthorized && login:
		return errLoginRefused
	case answer.StatusCode == http.StatusBadRequest && asksForHTTPS(text):
		return fmt.Errorf("it answers as %s", HTTP.Name(true))
	}
	return err
}
