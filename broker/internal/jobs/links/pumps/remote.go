package pumps

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"sync"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/broker/internal/jobs/links/link"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// Remote is the parsed URI of another broker, for use outside a link. The URI may name files of this
// broker's machine, so it must come from an administrator.
type Remote struct{ e *endpoint }

// ParseRemote parses an AMQP URI that names a host. Its errors never quote the URI.
func ParseRemote(uri string) (Remote, error) {
	e, err := ParseURI(uri)
	if err == nil && e.IsLocal() {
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
func (r Remote) Vhost() string { return r.e.Vhost }

// TLS returns the URI's TLS options, for a connection to the given host. It reads the URI's files.
func (r Remote) TLS(host string) (*tls.Config, error) { return r.e.tls.config(host) }

// Dial connects to the given vhost, whichever vhost the URI names. The other broker lists the
// connection under the given name. The caller must close the End.
func (r Remote) Dial(ctx context.Context, vhost, name string) (*End, error) {
	e := *r.e
	e.Vhost = vhost
	return dialOne(ctx, &link.Attempt{Config: &link.Config{Network: network.Real{}}, RemoteName: name}, &e)
}

// greetingTimeout limits the wait of OwnURIs.
const greetingTimeout = 3 * time.Second

// OwnURIs returns those URIs at whose host a broker of this cluster answers. It reads the greeting of
// each address once, and sends no login.
func OwnURIs(ctx context.Context, a *link.Attempt, uris []string) map[string]bool {
	_, id := a.Config.Cluster()
	own, byAddress := make(map[string]bool), make(map[string][]string)
	for _, uri := range uris {
		if e, err := ParseURI(uri); err == nil && !e.IsLocal() {
			byAddress[e.address()] = append(byAddress[e.address()], uri)
		}
	}
	var mu sync.Mutex
	var greetings sync.WaitGroup
	for _, same := range byAddress {
		e, _ := ParseURI(same[0]) // It was parsed above.
		e.timeout = greetingTimeout
		greetings.Go(func() {
			_, _ = connect(ctx, a, e, func(s *socket) error { // Without a mechanism, the handshake fails after the greeting.
				c, err := amqp091.Open(s, amqp091.Config{})
				mu.Lock()
				defer mu.Unlock()
				for _, uri := range same {
					own[uri] = errors.Is(err, amqp091.ErrSASL) && c.Properties[entry.ClusterIDProperty] == fmt.Sprintf("%016x", id)
				}
				return err
			})
		})
	}
	greetings.Wait()
	return own
}
