package login

import (
	"cmp"
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// maxName is the length of the longest user name, in bytes.
const maxName = 255

var errNoTokens = errors.New("the chain of backends lacks oauth2, so tokens are not accepted")

// Credentials are what a client shows at its login.
type Credentials struct {
	User, Password string
	IsToken        bool              // Password is known to be a token, so no other backend gets to see it
	Certificate    *x509.Certificate // replaces User and Password; the TLS handshake has verified it
	Remote         net.Addr
	Client         string // the id of an MQTT client
	Vhost          string // only for MQTT, STOMP and the HTTP API, which name it before the login
	Page           Page   // that has opened the connection
	IsImplicit     bool   // the broker's settings or a browser may have supplied Password, so the page need not know it

	// These fields only describe the login in its event.
	Protocol, Mechanism string
	Socket              net.Conn

	vouched  bool // a certificate or another backend has proved that the client is User
	uncached bool
}

// Over returns the credentials with the protocol and the socket that have brought them.
func (c Credentials) Over(protocol string, socket net.Conn) Credentials {
	c.Protocol, c.Socket = protocol, socket
	return c
}

// ShownUser returns the user's name, unless it may be a secret.
func (c Credentials) ShownUser() string { return loggable(c.User) }

// Checker checks the logins at one broker. Its methods are safe from any goroutine.
type Checker struct {
	Topology View
	Backends *Backends       // nil for the topology's users alone
	Stopping context.Context // ends when the broker stops
	Log      *slog.Logger
	Replica  Replica // nil if the topology is always current

	guestReach atomic.Int32 // a Reach; see WidenGuest
	attempts   attempts
	throttle
}

func (c *Checker) config() *loginconf.Config {
	if c.Backends == nil {
		return &internalOnly
	}
	return &c.Backends.config
}

func (c *Checker) backend(name string) backend {
	switch name {
	case loginconf.Internal:
		return internalUsers{c.Topology}
	case loginconf.OAuth:
		return c.Backends.tokens
	}
	return c.Backends.remotes[name]
}

// Authenticate checks a login. It also checks that the user "guest" connects from loopback. If the
// address has sent too many wrong passwords, Authenticate first waits until the login gets a turn or ctx
// ends. Errors are marked with base.Logged, and wrap base.ErrLoginUnchecked if the login may be right.
func (c *Checker) Authenticate(ctx context.Context, given Credentials) (id *Identity, err error) {
	if err := c.AwaitCurrent(ctx); err != nil {
		c.attempts.count(given.Protocol, err)
		return nil, err
	}
	from, wrong := networkOf(given.Remote), true
	endTurn, err := c.awaitSlot(ctx, from, given.User)
	if err == nil {
		if id, wrong, err = c.verify(ctx, &given, nil); err == nil {
			err = cmp.Or(c.admit(id, given.Remote), c.admitPage(id, &given))
			wrong = err != nil
		}
	}
	if endTurn != nil {
		if wrong {
			_ = base.Sleep(c.Stopping, guessPause) // Don't use ctx: a disconnect must not shorten the turn.
		}
		endTurn()
	}
	c.attempts.count(given.Protocol, err)
	if err == nil {
		return id, nil
	}
	if more, say := c.refused(from, wrong); say {
		what := "login refused"
		if errors.Is(err, ErrUnavailable) {
			what = "login not checked"
		}
		c.Log.Warn(what, "user", loggable(given.User), "remote", given.Remote, "err", err, "unlogged refusals", more)
	}
	return nil, base.Logged(err)
}

// loggable hides what can't be a name. It may be a token in the wrong field.
func loggable(user string) string {
	if len(user) > maxName || looksLikeToken(user) {
		return fmt.Sprintf("(%d bytes)", len(user))
	}
	return user
}

// verify asks the chain's steps in order, and tells the optional callback of each answer. The boolean says
// whether a refusal counts as a wrong password. A client's retries during an outage must not count.
func (c *Checker) verify(ctx context.Context, given *Credentials, answered func(loginconf.Step, error)) (_ *Identity, wrong bool, err error) {
	config := c.config()
	if given.Certificate != nil {
		if given.User, err = nameIn(given.Certificate, config); err != nil {
			return nil, true, err
		}
		given.Password, given.vouched = "", true
	}
	for i, step := range config.Chain {
		if (given.IsToken && step.Authn != loginconf.OAuth) || (answered == nil && c.canSkip(ctx, config.Chain[i:], *given)) {
			continue
		}
		id, refusal := c.try(ctx, step, *given)
		if answered != nil {
			answered(step, refusal)
		}
		if refusal == nil {
			return id, false, nil
		}
		wrong = wrong || (!errors.Is(refusal, ErrUnavailable) && !errors.As(refusal, new(foreign)))
		if step != internalStep || len(config.Chain) > 1 {
			refusal = fmt.Errorf("%s: %w", step.Authn, refusal)
		}
		if err != nil {
			refusal = fmt.Errorf("%w; %w", err, refusal)
		}
		err = refusal
	}
	if err == nil {
		err = errNoTokens
	}
	return nil, wrong || !errors.Is(err, ErrUnavailable), err
}

// canSkip reports whether the first of the steps has just failed, and a later one admits an internal user.
// That user then need not wait for another timeout.
func (c *Checker) canSkip(ctx context.Context, steps []loginconf.Step, given Credentials) bool {
	if r, is := c.backend(steps[0].Authn).(*remote); !is || !r.isDown() || !slices.Contains(steps, internalStep) {
		return false
	}
	_, err := internalUsers{c.Topology}.login(ctx, given)
	return err == nil
}

// try asks one step of the chain. As in RabbitMQ, a user gets the tags of both backends.
func (c *Checker) try(ctx context.Context, step loginconf.Step, given Credentials) (*Identity, error) {
	who, err := c.backend(step.Authn).login(ctx, given)
	if err != nil {
		return nil, err
	}
	id := *who
	if step.Authz != step.Authn {
		proved := Credentials{User: who.Name, Client: given.Client, Vhost: given.Vhost, vouched: true, uncached: given.uncached}
		if step.Authz == loginconf.HTTP {
			proved.Password = given.Password
		}
		rights, err := c.backend(step.Authz).login(ctx, proved)
		if err != nil {
			return nil, fmt.Errorf("the login is right, but %s, which gives the rights of %q, says: %w", step.Authz, who.Name, err)
		}
		id.claims = rights.claims
		if step.Authz == loginconf.Internal {
			id.GivenTags = nil
		}
		id.GivenTags = slices.Concat(who.GivenTags, id.GivenTags)
	} else if step == internalStep {
		id.GivenTags = nil
	}
	id.Step, id.rights, id.checker = step, c.backend(step.Authz), c
	if step != internalStep {
		id.From = hostOf(given.Remote)
		id.client = given.Client
		if step.Authn != loginconf.OAuth {
			id.Password = given.Password
		}
	}
	return &id, nil
}

func hostOf(remote net.Addr) (host string) {
	if remote != nil {
		host, _, _ = net.SplitHostPort(remote.String())
	}
	return host
}

// Resume returns the identity of a session on the page, from its encoded form. It checks a password again,
// so that the session ends when the backend no longer accepts the user.
func (c *Checker) Resume(ctx context.Context, text []byte, remote net.Addr) (*Identity, error) {
	id, err := c.Decode(text)
	if err == nil && id.Password != "" {
		id, err = c.try(ctx, id.Step, Credentials{User: id.Name, Password: id.Password, Remote: remote})
	}
	if err != nil {
		return nil, err
	}
	return id, c.admit(id, remote)
}

// Test tries a login past the cache and the throttle, and reports each backend's answer.
func (c *Checker) Test(ctx context.Context, r apitypes.LoginTest, remote net.Addr) (result apitypes.LoginResult) {
	given, began := Credentials{User: r.Username, Password: r.Password, Remote: remote, vouched: r.Certificate, uncached: true}, time.Now()
	id, _, err := c.verify(ctx, &given, func(step loginconf.Step, err error) {
		answer := apitypes.BackendAnswer{Backend: step.String(), Answer: answerOf(err)}
		answer.Millis, began = time.Since(began).Milliseconds(), time.Now()
		if err != nil {
			answer.Reason = err.Error()
		}
		result.Backends = append(result.Backends, answer)
	})
	result.Answer = answerOf(err)
	if err != nil {
		return result
	}
	result.User, result.Tags, result.Expires = id.Name, id.Tags(), id.Expires
	for _, s := range id.Scopes {
		result.Scopes = append(result.Scopes, s.String())
	}
	if r.Vhost != "" {
		result.Vhost = answerOf(id.rights.may(ctx, id, Question{Vhost: r.Vhost}))
	}
	return result
}

func answerOf(err error) string {
	switch {
	case err == nil:
		return apitypes.LoginAccepted
	case errors.Is(err, ErrUnavailable):
		return apitypes.LoginUnavailable
	}
	return apitypes.LoginRefused
}

// Mechanisms returns the SASL mechanisms that clients may use.
func (c *Checker) Mechanisms() []string { return c.config().Mechanisms }

// Ways returns the ways in which people log in over HTTP.
func (c *Checker) Ways() (w Ways) {
	config := c.config()
	w = Ways{Passwords: !config.TokensOnly, Tokens: config.Tokens != nil, Internal: slices.Contains(config.Chain, internalStep)}
	w.Provider = w.Tokens && config.Tokens.Page != nil
	w.Form = w.Passwords && (!w.Tokens || !config.Tokens.HidesForm)
	return w
}

// Ways lists the ways of logging in over HTTP that are turned on.
type Ways struct {
	Passwords, Tokens bool
	Internal          bool // the topology's users can log in
	Form, Provider    bool // the page asks for a password; the page leads to the identity provider
}

// admit is Admit for any backend.
func (c *Checker) admit(id *Identity, remote net.Addr) error { return c.Admit(plainName(id), remote) }

// plainName returns the name to compare with guest. LDAP finds the same entry under other spellings of its name.
func plainName(id *Identity) string {
	if id.Step.Authn == loginconf.LDAP {
		return strings.ToLower(strings.TrimSpace(id.Name))
	}
	return id.Name
}
