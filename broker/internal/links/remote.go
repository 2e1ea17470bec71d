package links

import (
	"context"
	"crypto/tls"
	"errors"
)

// Remote is the parsed URI of another broker, for use outside a link. The URI may name files of this
// broker's machine, so it must come from an administrator.
type Remote struct{ e *endpoint }

// ParseRemote parses an AMQP URI that names a host. Its errors never quote the URI.
func ParseRemote(uri string) (Remote, error) {
	e, err := parseURI(uri)
	if err == nil && e.isLocal() {
		err = errors.New("it names no host")
	}
	return Remote{e}, err
}

// String returns the URI without its user, password and query.
func (r Remote) String() string { return r.e.redacted }

// Address returns the host and the port, and whether the URI asks for TLS.
func (r Remote) Address() (host, port string, secure bool) { return r.e.host, r.e.port, r.e.secure }

// Login returns the user and the password.
func (r Remote) Login() (user, password string) { return r.e.user, r.e.password }

// Vhost returns the URI's vhost, or "" if the URI names none.
func (r Remote) Vhost() string { return r.e.vhost }

// TLS returns the URI's TLS options, for a connection to the given host. It reads the URI's files.
func (r Remote) TLS(host string) (*tls.Config, error) { return r.e.tls.config(host) }

// Dial connects to the given vhost, whichever vhost the URI names. The other broker lists the
// connection under the given name. The caller must close the End.
func (r Remote) Dial(ctx context.Context, vhost, name string) (*End, error) {
	e := *r.e
	e.vhost = vhost
	return (&Attempt{remoteName: name}).dial(ctx, &e)
}

// CountQueue returns a queue's ready messages and its consumers. It changes nothing, except that it
// restarts the timer of x-expires.
func (e *End) CountQueue(name string) (ready, consumers int, exists bool, err error) {
	q, err := e.findQueue(name)
	if q == nil || err != nil {
		return 0, 0, false, e.Explain(err)
	}
	return q.Messages, q.Consumers, true, nil
}
