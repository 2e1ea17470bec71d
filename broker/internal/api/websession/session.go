package websession

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/clustertime"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// defaultLifetime is the default of Config.Lifetime.
const defaultLifetime = 8 * time.Hour

var errNoSession = errors.New("the session has ended")

// Config gives access to the topology, which has all the state of the sessions.
type Config struct {
	// View runs f under a read lock, but does nothing while the broker starts.
	View func(f func(*topology.State))
	// Change returns once the op is applied, or with the reason why it is not.
	Change func(ctx context.Context, op []byte) error
	// Clock gives the date, by which all brokers end a session. It may be nil.
	Clock *clustertime.Clock
	// Lifetime is how long a new session lasts. 0 means defaultLifetime.
	Lifetime time.Duration
}

// Sessions starts, checks and ends the sessions of a cluster. It is safe for concurrent use.
type Sessions struct{ config Config }

// New returns the sessions of the given topology.
func New(c Config) *Sessions { return &Sessions{c} }

// Account is what the topology knew of a user at one moment.
type Account struct {
	name  string
	user  *users.User // nil if the topology has no such user
	epoch uint64      // rises whenever the user's sessions end
}

// Account returns the named user's account. Read it before checking the password. If the password changes
// meanwhile, the session is then signed with the old hash, and is invalid. In the other order, the old
// password would get a session that the new hash signs.
func (s *Sessions) Account(name string) Account {
	a := Account{name: name}
	s.config.View(func(state *topology.State) {
		a.user = state.Users().Named(name)
		a.epoch = state.Users().SessionEpoch(name)
	})
	return a
}

// Check returns an error if the account can't sign the session of a user who has just logged in.
func (a Account) Check(id *login.Identity) error {
	if id.IsInternal() && a.user == nil {
		return errors.New("the user was created meanwhile")
	}
	return nil
}

// key returns the key with which all brokers sign sessions, or "" before the first sign-in.
func (s *Sessions) key() (key string) {
	s.config.View(func(state *topology.State) { key = state.Users().SessionKey() })
	return key
}

// Start sets the cookie of a new session. The cluster's first session stores the key, which needs a majority
// of the brokers. REQUIRES: before.Check(id) has returned nil.
func (s *Sessions) Start(ctx context.Context, w http.ResponseWriter, r *http.Request, id *login.Identity, before Account) error {
	epoch := before.epoch
	if id.Name != before.name { // The password was a token, which names its own user.
		epoch = s.Account(id.Name).epoch
	}
	if s.key() == "" {
		if err := s.config.Change(ctx, AppendNewKey(nil)); err != nil {
			return err
		}
	}
	key := s.key() // Another broker's key may have been stored first.
	lifetime := cmp.Or(s.config.Lifetime, defaultLifetime)
	ends := s.config.Clock.Date().Add(lifetime)
	if id.IsInternal() {
		setCookie(w, r, key, newSigned(key, before.user, epoch, ends), lifetime)
		return nil
	}
	value, ends, err := newOutside(key, id, epoch, ends)
	if err != nil {
		return err
	}
	setCookie(w, r, key, value, ends.Sub(s.config.Clock.Date()))
	return nil
}

// User returns the user of the request's session. An error that wraps login.ErrUnavailable means that the
// session may be valid. Any other error means that it is not.
func (s *Sessions) User(r *http.Request, checker *login.Checker) (*login.Identity, error) {
	if len(r.Cookies()) == 0 {
		return nil, errNoSession
	}
	key := s.key()
	cookie, err := r.Cookie(cookieName(key, r))
	if key == "" || err != nil {
		return nil, errNoSession
	}
	if value, is := strings.CutPrefix(cookie.Value, outsideMark); is {
		return s.outsideUser(r, checker, key, value)
	}
	return s.signedUser(r, checker, key, cookie.Value)
}

// End ends all sessions of the request's user, because the broker can't tell a cookie from a copy of it.
// Ending the sessions needs a majority of the brokers, but the browser's cookie is deleted even
// without a majority.
func (s *Sessions) End(ctx context.Context, w http.ResponseWriter, r *http.Request, checker *login.Checker) error {
	if key := s.key(); key != "" {
		setCookie(w, r, key, "", -defaultLifetime)
	}
	id, err := s.User(r, checker)
	switch {
	case err != nil:
		return nil // The request names no user.
	case id.HasOwnRights():
		return nil // The topology has no record of such a user, so only the cookie goes.
	}
	if err := s.config.Change(ctx, topology.AppendRaiseSessionEpoch(nil, id.Name, s.Account(id.Name).epoch+1)); err != nil {
		return fmt.Errorf("the cookie is deleted here, but copies of it may still work: %w", err)
	}
	return nil
}

// cookieName returns a name that is unique to the cluster, because browsers send a host's cookies
// to every port of that host. The cookie for HTTPS has a different name, because browsers don't let
// an HTTP response overwrite a Secure cookie. So has the cookie below a path prefix, because browsers
// send the root's cookie there too.
func cookieName(key string, r *http.Request) string {
	sum := sha256.Sum256([]byte(key + remote.Prefix(r)))
	name := "mirrormq-" + hex.EncodeToString(sum[:4])
	if remote.OverHTTPS(r) {
		name += "-https"
	}
	return name
}

// setCookie sends the session's cookie. A negative duration deletes it.
func setCookie(w http.ResponseWriter, r *http.Request, key, value string, lasts time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(key, r), Value: value, Path: remote.Prefix(r) + "/",
		Expires: time.Now().Add(lasts), MaxAge: int(lasts / time.Second),
		Secure: remote.OverHTTPS(r), HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}

// AppendNewKey appends the op that gives the cluster a key for its sessions, unless it has one.
func AppendNewKey(ops []byte) []byte {
	return topology.AppendKeepSessionKey(ops, rand.Text()+rand.Text())
}
