package login

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// backend is a source of users. An error is a refusal unless it wraps ErrUnavailable. No error holds a secret.
type backend interface {
	// login checks credentials. The caller must not change the result.
	login(context.Context, Credentials) (*Identity, error)
	// may returns nil if the user has a right.
	may(context.Context, *Identity, Question) error
	// waits reports whether may asks another machine.
	waits(Question) bool
}

// ErrUnavailable is wrapped by an error if a backend gave no answer. Such an error also wraps
// base.ErrLoginUnchecked.
var ErrUnavailable = errors.New("a backend is unavailable")

// unavailable marks the reason why a backend gave no answer.
type unavailable struct{ error }

func (u unavailable) Is(target error) bool {
	return target == ErrUnavailable || target == base.ErrLoginUnchecked
}

// foreign marks a refusal that says nothing about the password, because the backend knows no such user.
type foreign struct{ error }

func (f foreign) Unwrap() error { return f.error }

var errDenied = errors.New("denied")

func allowedIf(allowed bool) error {
	if !allowed {
		return errDenied
	}
	return nil
}

// Backends holds a broker's backends, apart from the topology's users.
type Backends struct {
	config  loginconf.Config
	remotes map[string]*remote
	tokens  *tokens
	clients []*http.Client
}

// internalOnly is the configuration without any setting.
var internalOnly, _ = loginconf.Parse(nil)

// Open makes the backends that settings with the keys of rabbitmq.conf describe. It reads their files,
// but uses no network and starts no goroutine. The backends' requests end with ctx.
func Open(ctx context.Context, settings map[string]string, log *slog.Logger) (*Backends, error) {
	config, problems := loginconf.Parse(settings)
	var errs []error
	for _, p := range problems {
		if p.Kind != setting.Needless {
			errs = append(errs, fmt.Errorf("logins: %s: %s", p.Key, p.Why))
		} else {
			log.Warn("a setting for logins has no effect", "setting", p.Key, "why", p.Why)
		}
	}
	if errs != nil {
		return nil, errors.Join(errs...)
	}
	for _, note := range config.Notes {
		log.Warn("a setting for logins works differently from RabbitMQ's", "setting", note.Key, "how", note.Why)
	}
	b := &Backends{config: config, remotes: map[string]*remote{}}
	secure := func(t loginconf.TLS) *tls.Config {
		c, err := clientTLS(t)
		errs = append(errs, err)
		if t.Unverified {
			log.Warn("the certificate of a backend for logins is not checked, so others can pose as that backend", "setting", t.Prefix)
		}
		return c
	}
	if d := config.Directory; d != nil {
		log := log.With("backend", loginconf.LDAP)
		r := newRemote(ctx, newDirectory(d, secure(d.TLS), log), config.CacheTime, log)
		r.ignoresClients = !d.UsesClientID()
		b.remotes[loginconf.LDAP] = r
	}
	if s := config.Service; s != nil {
		b.remotes[loginconf.HTTP] = newRemote(ctx, service{s, b.newClient(secure(s.TLS), s.Timeout)}, config.CacheTime, log.With("backend", loginconf.HTTP))
	}
	if t := config.Tokens; t != nil {
		client := b.newClient(secure(t.TLS), providerTime)
		client.Transport.(*http.Transport).Proxy = http.ProxyFromEnvironment // A provider is often outside the company's network.
		client.CheckRedirect = checkProviderRedirect
		keys, err := openKeys(ctx, t, client, log.With("backend", loginconf.OAuth))
		b.tokens, errs = newTokens(t, keys), append(errs, err)
	}
	return b, errors.Join(errs...)
}

// Check returns the errors that Open would return. It also refuses settings with which no client could
// log in. The boolean says whether the broker has a CA for its clients.
func Check(settings map[string]string, hasCA bool) error {
	b, err := Open(context.Background(), settings, slog.New(slog.DiscardHandler))
	if err == nil && !hasCA && slices.Equal(b.config.Mechanisms, []string{loginconf.External}) {
		return errors.New("logins: auth_mechanisms: EXTERNAL is the only mechanism, but no listener asks for certificates: set tls-client-ca")
	}
	return err
}

// Run keeps the identity provider's keys current until ctx ends.
func (b *Backends) Run(ctx context.Context) {
	if b.tokens != nil {
		b.tokens.keys.follow(ctx)
	}
	<-ctx.Done()
	for _, c := range b.clients {
		c.CloseIdleConnections()
	}
}

// BackendsDown reports for each backend on another machine whether the last request to it has failed.
func (c *Checker) BackendsDown() map[string]bool {
	if c.Backends == nil {
		return nil
	}
	down := map[string]bool{}
	for name, r := range c.Backends.remotes {
		down[name] = !r.failedAt().IsZero()
	}
	if t := c.Backends.tokens; t != nil && t.keys.hasProvider() {
		_, failure := t.keys.known("")
		down[loginconf.OAuth] = failure != nil
	}
	return down
}

// newClient returns a client that follows no redirects, because they could carry a password elsewhere.
func (b *Backends) newClient(secure *tls.Config, timeout time.Duration) *http.Client {
	c := &http.Client{
		Timeout: timeout, Transport: &http.Transport{TLSClientConfig: secure, MaxIdleConnsPerHost: 8, IdleConnTimeout: time.Minute},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	b.clients = append(b.clients, c)
	return c
}
