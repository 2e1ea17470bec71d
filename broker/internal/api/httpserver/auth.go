package httpserver

import (
	"crypto/subtle"
	"errors"
	"net"
	"net/http"
	"net/netip"
	"strings"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// realm appears in the browser's password dialogue.
const realm = `Basic realm="MirrorMQ Management"`

// authenticated returns a handler that checks a request's credentials. If they are valid, it attaches
// the viewer (the logged-in user) to the request and calls the next handler. Like RabbitMQ, it
// responds with an empty 401 to missing credentials, and with a JSON 401 to wrong credentials.
func (s *Server) authenticated(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if token, given := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer "); given && s.isOperator(r, token) {
			if err := s.config.Authenticator.Opened(); err != nil {
				writeError(w, http.StatusServiceUnavailable, "not_ready", apitypes.Reason(err))
				return
			}
			next.ServeHTTP(w, s.withOperator(r))
			return
		}
		user, password, ok := r.BasicAuth()
		if !ok {
			if user, ok = s.sessionOf(r); ok {
				next.ServeHTTP(w, s.withViewer(r, user))
				return
			}
			if err := s.config.Authenticator.Opened(); err != nil && len(r.Cookies()) > 0 { // The cookie may be valid, but can't be checked yet.
				s.refuseLogin(w, r, "", err)
				return
			}
			askForLogin(w, r)
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		if err := s.config.Authenticator.Authenticate(r.Context(), user, password, remoteAddr(r)); err != nil {
			s.refuseLogin(w, r, user, err)
			return
		}
		next.ServeHTTP(w, s.withViewer(r, user))
	})
}

// refuseLogin responds to a failed login.
func (s *Server) refuseLogin(w http.ResponseWriter, r *http.Request, user string, err error) {
	if errors.Is(err, apitypes.ErrNotReady) {
		writeError(w, http.StatusServiceUnavailable, "not_ready", apitypes.Reason(err))
		return
	}
	if !base.IsLogged(err) {
		s.config.Logger.Warn("http login refused", "user", user, "remote", r.RemoteAddr, "host", r.Host, "error", err)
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
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || s.config.Token == "" || subtle.ConstantTimeCompare([]byte(token), []byte(s.config.Token)) == 0 {
		return false
	}
	local, _ := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	from := remote.Addr().Unmap()
	return !forwardedFromElsewhere(r) && (from.IsLoopback() || local != nil && local.AddrPort().Addr().Unmap() == from)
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
