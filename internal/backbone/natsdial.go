package backbone

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/url"
	"os"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// natsTimeout bounds a dial, and then the login, unless the machine is busy. It is also the time between two pings.
	natsTimeout = time.Second
	// natsWriteTimeout ends a connection whose socket stays full. A write that waits keeps nats.go from sending pings.
	natsWriteTimeout = 3 * time.Second
)

var errSilentServer = errors.New("the server accepts connections, but is silent")

// natsLink is one connection to an external server. It never reconnects, because nats.go would choose any server.
type natsLink struct {
	*nats.Conn
	socket net.Conn
	server natsServer
}

// close closes the socket first, because nats.go would wait for a write to a frozen server.
func (l *natsLink) close() {
	_ = l.socket.Close()
	l.Close()
}

// natsDialer connects to external servers. Any goroutine may call its methods.
type natsDialer struct {
	config *Config
	urls   []url.URL
	// isTLSFirst is true if the last server wanted the TLS handshake before its greeting (handshake_first).
	isTLSFirst atomic.Bool
	// isBusy is true while this process is often paused, or starved. The membership sets it.
	isBusy atomic.Bool
}

// timeout returns how long a server may take to answer. On a busy machine it grows like the peers' timeouts.
// Otherwise a slow broker would leave a sound server, and then fail to log in again.
func (d *natsDialer) timeout() time.Duration {
	if d.isBusy.Load() {
		return busySilenceFactor * natsTimeout
	}
	return natsTimeout
}

// newNATSDialer returns a dialer for c.NATS. REQUIRES: c is valid.
func newNATSDialer(c *Config) *natsDialer {
	urls, _ := c.natsURLs()
	return &natsDialer{config: c, urls: urls}
}

// dial connects to a server, and logs in. The purpose becomes part of the connection's name at the server.
//
// Nothing tells a client whether a server greets first or waits for the TLS handshake. So dial tries both.
func (d *natsDialer) dial(ctx context.Context, s natsServer, purpose string, options ...nats.Option) (*natsLink, error) {
	options = append(slices.Clone(options), nats.Name("mirrormq "+d.config.Name+" "+purpose))
	isTLSFirst := d.isTLSFirst.Load()
	link, err := d.logIn(ctx, s, isTLSFirst, options)
	if !errors.Is(err, errSilentServer) {
		return link, err
	}
	link, err = d.logIn(ctx, s, !isTLSFirst, options)
	if err == nil {
		d.isTLSFirst.Store(!isTLSFirst)
	}
	return link, err
}

// logIn makes one attempt. It returns errSilentServer also if the server wants the other order of greeting and handshake.
func (d *natsDialer) logIn(ctx context.Context, s natsServer, isTLSFirst bool, options []nats.Option) (*natsLink, error) {
	o, err := d.options(s, options)
	if err != nil {
		return nil, err
	}
	socket, err := (&net.Dialer{Timeout: d.timeout()}).DialContext(ctx, "tcp", s.address())
	if err != nil {
		return nil, err
	}
	stopWatching := context.AfterFunc(ctx, func() { _ = socket.Close() })
	defer stopWatching()
	o.CustomDialer, o.SkipHostLookup, o.TLSHandshakeFirst = dialed{socket}, true, isTLSFirst
	nc, err := o.Connect()
	if err != nil {
		_ = socket.Close()
		if errors.Is(err, os.ErrDeadlineExceeded) || errors.As(err, new(tls.RecordHeaderError)) {
			return nil, errSilentServer
		}
		return nil, err
	}
	s.id = nc.ConnectedServerId()
	return &natsLink{nc, socket, s}, nil
}

// options returns the options of all connections, with the given ones added.
func (d *natsDialer) options(s natsServer, added []nats.Option) (nats.Options, error) {
	o := nats.GetDefaultOptions()
	o.Servers, o.AllowReconnect, o.Timeout = []string{s.url.String()}, false, d.timeout()
	o.PingInterval, o.MaxPingsOut = natsTimeout, 2
	o.FlusherTimeout, o.ReconnectOnFlusherError = natsWriteTimeout, true // Without AllowReconnect, that closes the connection.
	// As in nats.go, one URL with TLS demands it of all servers.
	o.Secure = slices.ContainsFunc(d.urls, func(u url.URL) bool { return u.Scheme == "tls" || u.Scheme == "wss" })
	login, err := d.config.natsLogin()
	if err != nil {
		return o, err
	}
	for _, option := range slices.Concat(login, d.config.remoteTLS(), added) {
		if err := option(&o); err != nil {
			return o, err
		}
	}
	return o, nil
}

// dialed hands nats.go a socket that is connected already.
type dialed struct{ socket net.Conn }

func (d dialed) Dial(string, string) (net.Conn, error) { return d.socket, nil }

// remoteTLS returns options that verify the external servers and present this broker's certificate.
func (c Config) remoteTLS() []nats.Option {
	if c.TLS == nil {
		return nil
	}
	return []nats.Option{nats.ClientTLSConfig(
		func() (tls.Certificate, error) { return *c.TLS.Certificate(), nil },
		func() (*x509.CertPool, error) { return c.TLS.Authorities(), nil },
	)}
}
