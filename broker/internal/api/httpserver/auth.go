package httpserver

import (
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// realm has RabbitMQ's name, because some clients, such as Nagios's checks, give their password only to that realm.
const realm = `Basic realm="RabbitMQ Management"`

// pageHeader marks requests from the web page. The page has a login form, so these requests must
// not trigger the browser's password dialogue.
const pageHeader = "X-Requested-With"

var (
	errNoCredentials = errors.New("the request has no credentials")
	errTokensOnly    = errors.New("management.disable_basic_auth allows only tokens")
)

// authenticated returns a handler that checks a request's credentials. If they are valid, it attaches
// the viewer (the logged-in user) to the request and calls the next handler. Like RabbitMQ, it
// responds with an empty 401 to missing credentials, and with a JSON 401 to wrong credentials.
func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch id, err := s.identify(r); {
		case errors.Is(err, errNoCredentials):
			askForLogin(w, r)
			w.WriteHeader(http.StatusUnauthorized)
		case err != nil:
			user, _, _ := r.BasicAuth()
			s.refuseLogin(w, r, user, err)
		default:
			next.ServeHTTP(w, s.withViewer(r, id))
		}
	})
}

// identify returns the user who makes a request, or nil for the local operator, who needs no backend.
func (s *Server) identify(r *http.Request) (*login.Identity, error) {
	scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	isBearer, notOpened := strings.EqualFold(scheme, "Bearer"), s.authenticator.Opened()
	if user, password, is := r.BasicAuth(); is {
		return s.checkPassword(r, user, password)
	}
	switch {
	case isBearer && s.isOperator(r, token):
		return nil, notOpened
	case notOpened != nil && (isBearer || len(r.Cookies()) > 0): // They may be valid, but can't be checked yet.
		return nil, notOpened
	case notOpened != nil:
		return nil, errNoCredentials
	case isBearer && s.authenticator.Checker().Ways().Tokens:
		return s.authenticator.Authenticate(r.Context(), login.Credentials{Password: token, IsToken: true, Remote: remote.Addr(r)})
	}
	if len(r.Cookies()) > 0 {
		if err := s.authenticator.Checker().AwaitCurrent(r.Context()); err != nil {
			return nil, err
		}
	}
	id, err := s.sessions.User(r, s.authenticator.Checker())
	if err != nil && !errors.Is(err, login.ErrUnavailable) {
		err = errNoCredentials
	}
	return id, err
}

func (s *Server) checkPassword(r *http.Request, user, password string) (*login.Identity, error) {
	if s.authenticator.Opened() == nil && !s.authenticator.Checker().Ways().Passwords {
		return nil, errTokensOnly
	}
	given := login.Credentials{User: user, Password: password, Remote: remote.Addr(r), Vhost: vhostInPath(pathOf(r))}
	given.Page.IsIndirect = login.IsIndirect(r)
	if s.config.CORS.trustIn(r) == anyPage {
		given.Page.Origin = r.Header.Get("Origin")
	}
	id, err := s.authenticator.Authenticate(r.Context(), given)
	if err != nil || given.Vhost == "" || !slices.Contains(id.GivenTags, "administrator") {
		return id, err
	}
	// An administrator's links reach all vhosts, so a backend can't give that tag for only one.
	given.Vhost = ""
	return s.authenticator.Authenticate(r.Context(), given)
}

// vhostInPath returns the vhost that a path below /api/ names, or "". RabbitMQ passes it to the backends.
func vhostInPath(path string) string {
	segments := strings.Split(strings.TrimSuffix(strings.TrimPrefix(path, dryRunPrefix), "/"), "/")
	at := len(segments)
	switch segments[0] {
	case "aliveness-test", "bindings", "consumers", "definitions", "exchanges", "operator-policies",
		"permissions", "policies", "topic-permissions", "vhost-limits", "vhosts":
		at = 1
	case "parameters":
		at = 2
	case "shovels", "federation-links":
		if len(segments) == 2 {
			at = 1
		} else if len(segments) > 3 && segments[1] == "vhost" {
			at = 2
		}
	case "queues":
		if _, is := match([]string{"queues", "quorum", "*", "*", "status"}, segments); is {
			at = 2
		} else if !slices.Equal(segments, []string{"queues", "detailed"}) {
			at = 1
		}
	}
	if at >= len(segments) {
		return ""
	}
	vhost, _ := url.PathUnescape(segments[at]) // A malformed segment has no route.
	return vhost
}

// refuseLogin responds to a failed login.
func (s *Server) refuseLogin(w http.ResponseWriter, r *http.Request, user string, err error) {
	if errors.Is(err, apitypes.ErrNotReady) {
		if unready := s.config.Source.Ready(); apitypes.KindOf(unready) == apitypes.KindStalled {
			err = unready // It names the cause, which the user can't look up at this broker.
		}
		writeErrorOfKind(w, http.StatusServiceUnavailable, "not_ready", err.Error(), apitypes.KindOf(err))
		return
	}
	if errors.Is(err, login.ErrUnavailable) {
		w.Header().Set("Retry-After", "1")
		writeError(w, http.StatusServiceUnavailable, "login_unchecked", "The login was not checked, because a backend for logins is unavailable: try again later")
		return
	}
	if !base.IsLogged(err) {
		s.logger.Warn("http login refused", "user", user, "remote", r.RemoteAddr, "host", r.Host, "error", err)
	}
	if errors.Is(err, base.ErrLoginUnchecked) {
		w.Header().Set("Retry-After", "1")
		writeError(w, http.StatusTooManyRequests, "too_many_requests", "Too many wrong passwords from your address: try again later")
		return
	}
	askForLogin(w, r)
	writeError(w, http.StatusUnauthorized, "not_authorized", "Login failed")
}

// askForLogin triggers the browser's password dialogue, unless the request comes from the broker's
// web page, which has its own login form.
func askForLogin(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get(pageHeader) == "" {
		w.Header().Set("WWW-Authenticate", realm)
	}
}

// isOperator reports whether a request comes from this machine and carries the token from the data
// directory.
func (s *Server) isOperator(r *http.Request, token string) bool {
	peer, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || s.config.Token == "" || subtle.ConstantTimeCompare([]byte(token), []byte(s.config.Token)) == 0 {
		return false
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	from := peer.Addr().Unmap()
	return !remote.ForwardedFromElsewhere(r) && (from.IsLoopback() || (local != nil && local.AddrPort().Addr().Unmap() == from))
}

// ownOrigin refuses cross-origin browser requests that could change state, because the browser
// would attach the saved password to them. Clients other than browsers send no Origin header, so they
// are not refused.
func ownOrigin(next http.Handler) http.Handler {
	protection := http.NewCrossOriginProtection()
	protection.SetDenyHandler(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeError(w, http.StatusForbidden, "cross_origin", "Cross-origin requests may not make changes")
	}))
	return protection.Handler(next)
}
