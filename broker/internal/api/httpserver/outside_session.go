package httpserver

import (
	"bytes"
	"cmp"
	"compress/flate"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// The topology has no password hash of a user from another backend. The cookie of such a user therefore
// holds the whole identity, encrypted with the cluster's session key:
//
//	"~" base64url(AES-GCM(end of the session 8 | session epoch 8 | deflate(login.Identity.Encode)))

const (
	outsideMark = "~"
	// maxCookie is the size of the largest value that every browser keeps, in bytes.
	maxCookie = 3900

	signInPath = "/login/start"
	waysPath   = "/login/ways"
	// callbackPath is RabbitMQ's, so that the provider's list of redirect URIs can stay as it is.
	callbackPath = "/js/oidc-oauth/login-callback.html"
	// signInCookie holds a login.SignIn for at most signInTime.
	signInCookie = "mirrormq-sign-in"
	signInTime   = 10 * time.Minute
)

var (
	errNoSession      = errors.New("the session has ended")
	errSessionTooLong = fmt.Errorf("%w: the user has too many scopes or tags for a browser's cookie: use wildcards in the scopes", apitypes.ErrRefused)
)

func sealer(key string) cipher.AEAD {
	secret := sha256.Sum256([]byte("outside session " + key))
	block, _ := aes.NewCipher(secret[:]) // Both calls fail only for other sizes.
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

// newOutsideSession returns the value of a cookie, and its lifetime. A session ends with its token.
func newOutsideSession(key string, id *login.Identity, epoch uint64) (string, time.Duration, error) {
	ends := time.Now().Add(sessionTime)
	if !id.Expires.IsZero() && id.Expires.Before(ends) {
		ends = id.Expires
	}
	plain := bytes.NewBuffer(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(ends.Unix())), epoch))
	packer, _ := flate.NewWriter(plain, flate.BestCompression)
	_, _ = packer.Write(id.Encode()) // Writes to a buffer can't fail.
	_ = packer.Close()
	value := outsideMark + base64.RawURLEncoding.EncodeToString(sealer(key).Seal(nil, nil, plain.Bytes(), nil))
	if len(value) > maxCookie {
		return "", 0, errSessionTooLong
	}
	return value, time.Until(ends), nil
}

// outsideSession returns the user of such a cookie.
func (s *Server) outsideSession(r *http.Request, key, value string) (*login.Identity, error) {
	sealed, ok := login.DecodeBase64(value)
	if !ok {
		return nil, errNoSession
	}
	plain, err := sealer(key).Open(nil, nil, sealed, nil)
	if err != nil || time.Now().Unix() >= int64(binary.BigEndian.Uint64(plain)) {
		return nil, errNoSession
	}
	text, err := io.ReadAll(flate.NewReader(bytes.NewReader(plain[16:])))
	if err != nil {
		return nil, err
	}
	id, err := s.config.Authenticator.Checker().Resume(r.Context(), text, remoteAddr(r))
	if err == nil && !id.HasOwnRights() && binary.BigEndian.Uint64(plain[8:]) != s.sessionEpoch(id.Name) {
		return nil, errNoSession
	}
	return id, err
}

// opened returns a handler that calls the given one once the broker knows its users.
func (s *Server) opened(next func(http.ResponseWriter, *http.Request, *login.Checker)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := s.config.Authenticator.Opened(); err != nil {
			s.refuseLogin(w, r, "", err)
			return
		}
		next(w, r, s.config.Authenticator.Checker())
	}
}

// loginWays tells the page what to offer.
func loginWays(w http.ResponseWriter, _ *http.Request, checker *login.Checker) {
	ways := checker.Ways()
	writeJSON(w, map[string]bool{"password": ways.Form, "provider": ways.Provider})
}

// signInOf completes a sign-in's secrets with the callback on the host that the browser has named.
func signInOf(r *http.Request, state, verifier string) login.SignIn {
	at := url.URL{Scheme: "http", Host: cmp.Or(append(proxyValues(r, "host"), r.Host)...), Path: callbackPath}
	if overHTTPS(r) {
		at.Scheme = "https"
	}
	return login.SignIn{State: state, Verifier: verifier, Callback: at.String()}
}

// setSignInCookie uses SameSite=Lax, because the browser comes back from another site.
func setSignInCookie(w http.ResponseWriter, r *http.Request, value string, lifetime time.Duration) {
	http.SetCookie(w, &http.Cookie{
		Name: signInCookie, Value: value, Path: callbackPath, MaxAge: int(lifetime / time.Second),
		Secure: overHTTPS(r), HttpOnly: true, SameSite: http.SameSiteLaxMode,
	})
}

// startSignIn sends the browser to the identity provider.
func (s *Server) startSignIn(w http.ResponseWriter, r *http.Request, checker *login.Checker) {
	if !checkFound(w, checker.Ways().Provider) {
		return
	}
	signIn := signInOf(r, rand.Text(), rand.Text()+rand.Text())
	signIn.Prompt = r.URL.Query().Has("prompt")
	at, err := checker.ProviderURL(r.Context(), signIn)
	if err != nil {
		s.failSignIn(w, r, "unavailable", err)
		return
	}
	setSignInCookie(w, r, signIn.State+"."+signIn.Verifier, signInTime)
	http.Redirect(w, r, at, http.StatusFound)
}

// finishSignIn starts a session for the browser that comes back from the identity provider.
func (s *Server) finishSignIn(w http.ResponseWriter, r *http.Request, checker *login.Checker) {
	if !checkFound(w, checker.Ways().Provider) {
		return
	}
	var state, verifier string
	if cookie, err := r.Cookie(signInCookie); err == nil {
		state, verifier, _ = strings.Cut(cookie.Value, ".")
	}
	query := r.URL.Query()
	if state == "" || subtle.ConstantTimeCompare([]byte(state), []byte(query.Get("state"))) == 0 {
		s.failSignIn(w, r, "stale", errors.New("this browser has not begun the sign-in, or too long ago"))
		return
	}
	setSignInCookie(w, r, "", -signInTime)
	if query.Has("error") {
		s.failSignIn(w, r, "refused", fmt.Errorf("the identity provider answered %.64q", query.Get("error")))
		return
	}
	token, err := checker.Redeem(r.Context(), signInOf(r, state, verifier), query.Get("code"))
	var id *login.Identity
	if err == nil {
		id, err = s.config.Authenticator.Authenticate(r.Context(), login.Credentials{Password: token, IsToken: true, Remote: remoteAddr(r)})
	}
	switch {
	case errors.Is(err, login.ErrUnavailable), errors.Is(err, apitypes.ErrNotReady):
		s.failSignIn(w, r, "unavailable", err)
	case err != nil:
		s.failSignIn(w, r, "refused", err)
	case !viewerOf(s.withViewer(r, id)).has(managing):
		s.failSignIn(w, r, "untagged", fmt.Errorf("the user %q has no tag for the page", id.Name))
	default:
		if err := s.startSession(w, r, id, nil, s.sessionEpoch(id.Name)); err != nil {
			s.failSignIn(w, r, "failed", err)
			return
		}
		http.Redirect(w, r, "/", http.StatusFound)
	}
}

// failSignIn sends the browser back to the page, which has a text for each word. The URL holds no text of
// its own, because anybody could send such a link.
func (s *Server) failSignIn(w http.ResponseWriter, r *http.Request, word string, err error) {
	s.signInLines.Do(func() { s.config.Logger.Warn("sign-in to the page failed", "remote", r.RemoteAddr, "err", err) })
	http.Redirect(w, r, "/?sign-in="+word, http.StatusFound)
}

// testLogin serves POST /api/login-test.
func (s *Server) testLogin(w http.ResponseWriter, r *http.Request, _ []string) {
	var test apitypes.LoginTest
	if !decode(w, r, &test) {
		return
	}
	if test.Vhost != "" && !s.hasVhost(test.Vhost) {
		badRequest(w, fmt.Sprintf("there is no vhost %q", test.Vhost))
		return
	}
	writeJSON(w, s.config.Authenticator.Checker().Test(r.Context(), test, remoteAddr(r)))
}
