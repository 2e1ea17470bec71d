package httpserver

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"mime"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// A session is a cookie with the user's name, an expiry time and a signature that every broker of
// the cluster can check. The signature covers the user's password hash, tags and session epoch (a
// number that changes at sign-out), so changing any of them ends the session.

const (
	loginPath = apiPrefix + "login"
	// sessionTime is how long a session lasts.
	sessionTime = 8 * time.Hour
	// pageHeader marks requests from the web page. The page has a login form, so these requests must
	// not trigger the browser's password dialogue.
	pageHeader = "X-Requested-With"
)

// cookieName returns a name that is unique to the cluster, because browsers send a host's cookies
// to every port of that host. The cookie for HTTPS has a different name, because browsers don't let
// an HTTP response overwrite a Secure cookie.
func cookieName(key string, secure bool) string {
	sum := sha256.Sum256([]byte(key))
	name := "mirrormq-" + hex.EncodeToString(sum[:4])
	if secure {
		name += "-https"
	}
	return name
}

// setCookie sends the session's cookie. A negative lifetime deletes it.
func setCookie(w http.ResponseWriter, r *http.Request, key, value string, lifetime time.Duration) {
	secure := overHTTPS(r)
	http.SetCookie(w, &http.Cookie{
		Name: cookieName(key, secure), Value: value, Path: "/", Expires: time.Now().Add(lifetime), MaxAge: int(lifetime / time.Second),
		Secure: secure, HttpOnly: true, SameSite: http.SameSiteStrictMode,
	})
}

func sign(key string, u *topology.User, epoch uint64, ends int64) []byte {
	mac := hmac.New(sha256.New, []byte(key))
	signed := []any{"session", []byte(u.Name), ends, u.PasswordHash, u.Hashing, u.Tags}
	if epoch > 0 { // Brokers of release 0.2.0 sign without the epoch.
		signed = append(signed, epoch)
	}
	mac.Write(marshal(signed))
	return mac.Sum(nil)
}

// newSession returns the value of a user's cookie.
func newSession(key string, u *topology.User, epoch uint64, now time.Time) string {
	return sessionValue(key, u, epoch, now.Add(sessionTime).Unix())
}

// sessionValue returns the value of a cookie that is valid until the given Unix time.
func sessionValue(key string, u *topology.User, epoch uint64, ends int64) string {
	text := base64.RawURLEncoding.EncodeToString
	return text([]byte(u.Name)) + "." + strconv.FormatInt(ends, 10) + "." + text(sign(key, u, epoch, ends))
}

// sessionKey returns the key with which all brokers sign sessions, or "" before the first sign-in.
func (s *Server) sessionKey() string { return read(s.topology, (*topology.State).SessionKey) }

// sessionEpoch returns a number that rises whenever a user's sessions end.
func (s *Server) sessionEpoch(user string) uint64 {
	return read(s.topology, func(state *topology.State) uint64 { return state.SessionEpoch(user) })
}

// sessionOf returns the user of the request's session, if the session is valid. REQUIRES: the broker is opened.
func (s *Server) sessionOf(r *http.Request) (*login.Identity, error) {
	if len(r.Cookies()) == 0 {
		return nil, errNoSession
	}
	key, checker := s.sessionKey(), s.config.Authenticator.Checker()
	cookie, err := r.Cookie(cookieName(key, overHTTPS(r)))
	if key == "" || err != nil {
		return nil, errNoSession
	}
	if value, is := strings.CutPrefix(cookie.Value, outsideMark); is {
		return s.outsideSession(r, key, value)
	}
	parts := strings.Split(cookie.Value, ".")
	if ways := checker.Ways(); len(parts) != 3 || !ways.Internal || !ways.Passwords {
		return nil, errNoSession
	}
	name, ok := login.DecodeBase64(parts[0])
	ends, err := strconv.ParseInt(parts[1], 10, 64)
	if !ok || err != nil || time.Now().Unix() >= ends {
		return nil, errNoSession
	}
	u := s.findUser(string(name))
	if u == nil {
		return nil, errNoSession
	}
	// Compare the whole value, so that a session has only one spelling.
	want := sessionValue(key, u, s.sessionEpoch(u.Name), ends)
	if !hmac.Equal([]byte(cookie.Value), []byte(want)) || checker.Admit(u.Name, remoteAddr(r)) != nil {
		return nil, errNoSession
	}
	return s.internalUser(u.Name), nil
}

// login handles /api/login. A POST checks a name and password, sent as JSON or as a form, and
// starts a session. A DELETE signs out.
func (s *Server) login(w http.ResponseWriter, r *http.Request) {
	switch r.Method {
	case http.MethodPost:
	case http.MethodDelete:
		s.signOut(w, r)
		return
	default:
		w.Header().Set("Allow", "DELETE, POST")
		w.WriteHeader(http.StatusMethodNotAllowed)
		return
	}
	var given struct{ Username, Password string }
	if kind, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type")); kind == "application/x-www-form-urlencoded" {
		r.Body = http.MaxBytesReader(w, r.Body, maxRequest)
		given.Username, given.Password = r.PostFormValue("username"), r.PostFormValue("password")
	} else if !decode(w, r, &given) {
		return
	}
	u := s.findUser(given.Username) // Read the user before authenticating: if the password changes meanwhile, the session is signed with the old hash and is invalid.
	epoch := s.sessionEpoch(given.Username)
	id, err := s.checkPassword(r, given.Username, given.Password)
	if err == nil && id.IsInternal() && u == nil {
		err = errors.New("the user was created meanwhile")
	}
	if err != nil {
		s.refuseLogin(w, r, given.Username, err)
		return
	}
	if r = s.withViewer(r, id); !viewerOf(r).has(managing) {
		refuse(w, refusals[managing])
		return
	}
	if id.Name != given.Username { // The password is a token.
		epoch = s.sessionEpoch(id.Name)
	}
	if err := s.startSession(w, r, id, u, epoch); err != nil {
		writeFailure(w, err)
		return
	}
	s.whoami(w, r, nil)
}

// startSession sets a session's cookie. Only an internal user needs u, the record from before the login.
func (s *Server) startSession(w http.ResponseWriter, r *http.Request, id *login.Identity, u *topology.User, epoch uint64) error {
	if s.sessionKey() == "" {
		ctx, cancel := context.WithTimeout(r.Context(), changeTime)
		defer cancel()
		if _, err := s.submit(ctx, edit{ops: topology.AppendKeepSessionKey(nil, rand.Text()+rand.Text())}); err != nil {
			return err
		}
	}
	key := s.sessionKey() // Another broker's key may have been stored first.
	if id.IsInternal() {
		setCookie(w, r, key, newSession(key, u, epoch, time.Now()), sessionTime)
		return nil
	}
	value, lifetime, err := newOutsideSession(key, id, epoch)
	if err == nil {
		setCookie(w, r, key, value, lifetime)
	}
	return err
}

// signOut ends all of the user's sessions, because the broker can't tell a cookie from a copy of it.
// Ending the sessions needs a majority of the brokers, but the browser's cookie is deleted even
// without a majority. The topology has no record of a user with own rights, so only that cookie goes.
func (s *Server) signOut(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	if err := s.config.Authenticator.Opened(); err != nil {
		s.refuseLogin(w, r, "", err)
		return
	}
	if key := s.sessionKey(); key != "" {
		setCookie(w, r, key, "", -sessionTime)
	}
	if id, err := s.sessionOf(r); err == nil && !id.HasOwnRights() && s.topology.FormatLevel() >= topology.SessionEpochLevel { // Release 0.2.0 has no epochs.
		if _, err := s.submit(ctx, edit{ops: topology.AppendRaiseSessionEpoch(nil, id.Name, s.sessionEpoch(id.Name)+1)}); err != nil {
			writeFailure(w, fmt.Errorf("the cookie is deleted here, but copies of it may still work: %w", err))
			return
		}
	}
	w.WriteHeader(http.StatusNoContent)
}

// ownPermission holds the requesting user's permissions in one vhost.
type ownPermission struct {
	Vhost     string `json:"vhost"`
	Configure string `json:"configure"`
	Write     string `json:"write"`
	Read      string `json:"read"`
}

// ownPermissions lists the requesting user's permissions, so that the web page offers only allowed
// actions. Another backend's rights can't be listed, so the page then offers everything.
func (s *Server) ownPermissions(w http.ResponseWriter, r *http.Request, _ []string) {
	own := []ownPermission{}
	if v := viewerOf(r); v.hasOwnRights() {
		for _, vhost := range read(s.topology, (*topology.State).Vhosts) {
			if v.mayEnter(vhost.Name) {
				own = append(own, ownPermission{vhost.Name, ".*", ".*", ".*"})
			}
		}
		writeJSON(w, own)
		return
	}
	for _, p := range read(s.topology, (*topology.State).Permissions) {
		if p.User == viewerOf(r).name {
			own = append(own, ownPermission{p.Vhost, p.Configure, p.Write, p.Read})
		}
	}
	writeJSON(w, own)
}

// isLogin reports whether a request is for login.
func isLogin(r *http.Request) bool { return strings.TrimSuffix(r.URL.Path, "/") == loginPath }
