package httpserver

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/mirrormq/mirrormq/broker/internal/api/websession"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// This file has the routes that a browser uses before it has a session, except for /api/login.

const (
	signInPath = "/login/start"
	waysPath   = "/login/ways"
)

// opened returns a handler that calls the given one once the broker knows its users.
func (s *Server) opened(next func(http.ResponseWriter, *http.Request, *login.Checker)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		if err := s.authenticator.Opened(); err != nil {
			s.refuseLogin(w, r, "", err)
			return
		}
		next(w, r, s.authenticator.Checker())
	}
}

// loginWays tells the page what to offer.
func loginWays(w http.ResponseWriter, _ *http.Request, checker *login.Checker) {
	ways := checker.Ways()
	writeJSON(w, map[string]bool{"password": ways.Form, "provider": ways.Provider})
}

// startSignIn sends the browser to the identity provider.
func (s *Server) startSignIn(w http.ResponseWriter, r *http.Request, checker *login.Checker) {
	if !checkFound(w, checker.Ways().Provider) {
		return
	}
	signIn := websession.NewSignIn(r)
	signIn.Prompt = r.URL.Query().Has("prompt")
	at, err := checker.ProviderURL(r.Context(), signIn)
	if err != nil {
		s.failSignIn(w, r, "unavailable", err)
		return
	}
	websession.KeepSignIn(w, r, signIn)
	http.Redirect(w, r, at, http.StatusFound)
}

// finishSignIn starts a session for the browser that comes back from the identity provider.
func (s *Server) finishSignIn(w http.ResponseWriter, r *http.Request, checker *login.Checker) {
	if !checkFound(w, checker.Ways().Provider) {
		return
	}
	signIn, begun := websession.TakeSignIn(w, r)
	if !begun {
		s.failSignIn(w, r, "stale", errors.New("this browser has not begun the sign-in, or too long ago"))
		return
	}
	query := r.URL.Query()
	if query.Has("error") {
		s.failSignIn(w, r, "refused", fmt.Errorf("the identity provider answered %.64q: %.400q", query.Get("error"), query.Get("error_description")))
		return
	}
	token, err := checker.Redeem(r.Context(), signIn, query.Get("code"))
	var id *login.Identity
	if err == nil {
		given := login.Credentials{Password: token, IsToken: true, Remote: remote.Addr(r)}
		id, err = s.authenticator.Authenticate(r.Context(), given)
	}
	switch {
	case errors.Is(err, login.ErrUnavailable), errors.Is(err, apitypes.ErrNotReady):
		s.failSignIn(w, r, "unavailable", err)
	case err != nil:
		s.failSignIn(w, r, "refused", err)
	case !viewerOf(s.withViewer(r, id)).has(managing):
		s.failSignIn(w, r, "untagged", fmt.Errorf("the user %q has no tag for the page", id.Name))
	default:
		if err := s.startSession(w, r, id, s.sessions.Account(id.Name)); err != nil {
			s.failSignIn(w, r, "failed", err)
			return
		}
		http.Redirect(w, r, remote.Prefix(r)+"/", http.StatusFound)
	}
}

// failSignIn sends the browser back to the page, which has a text for each word. The URL holds no text of
// its own, because anybody could send such a link.
func (s *Server) failSignIn(w http.ResponseWriter, r *http.Request, word string, err error) {
	s.signInLines.Do(func() { s.logger.Warn("sign-in to the page failed", "remote", r.RemoteAddr, "err", err) })
	http.Redirect(w, r, remote.Prefix(r)+"/?sign-in="+word, http.StatusFound)
}
