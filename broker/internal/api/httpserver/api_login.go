package httpserver

import (
	"context"
	"mime"
	"net/http"
	"strings"

	"github.com/mirrormq/mirrormq/broker/internal/api/websession"
	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/broker/internal/login/remote"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/wire/amqp"
)

const loginPath = apiPrefix + "login"

// newSessions returns the web page's sessions, which live in the server's topology.
func (s *Server) newSessions() *websession.Sessions {
	change := func(ctx context.Context, op []byte) error {
		_, err := s.submit(ctx, edit{ops: op})
		return err
	}
	return websession.New(websession.Config{View: s.topology.View, Change: change, Clock: s.clock, Lifetime: s.config.SessionTime})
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
	before := s.sessions.Account(given.Username) // This must come before the check of the password.
	id, err := s.checkPassword(r, given.Username, given.Password)
	if err == nil {
		err = before.Check(id)
	}
	if err != nil {
		s.refuseLogin(w, r, given.Username, err)
		return
	}
	r = s.withViewer(r, id)
	if !viewerOf(r).has(managing) {
		refuse(w, refusals[managing])
		return
	}
	if err := s.startSession(w, r, id, before); err != nil {
		writeFailure(w, err)
		return
	}
	s.userAPI.whoami(w, r, nil)
}

func (s *Server) startSession(w http.ResponseWriter, r *http.Request, id *login.Identity, before websession.Account) error {
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	return s.sessions.Start(ctx, w, r, id, before)
}

// signOut ends all of the user's sessions.
func (s *Server) signOut(w http.ResponseWriter, r *http.Request) {
	if err := s.authenticator.Opened(); err != nil {
		s.refuseLogin(w, r, "", err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), changeTime)
	defer cancel()
	if err := s.sessions.End(ctx, w, r, s.authenticator.Checker()); err != nil {
		writeFailure(w, err)
		return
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
	for _, p := range read(s.topology, allPermissions) {
		if p.User == viewerOf(r).name {
			own = append(own, ownPermission{p.Vhost, p.Configure, p.Write, p.Read})
		}
	}
	writeJSON(w, own)
}

// isLogin reports whether a request is for login.
func isLogin(r *http.Request) bool { return strings.TrimSuffix(r.URL.Path, "/") == loginPath }

// testLogin serves POST /api/login-test.
func (s *Server) testLogin(w http.ResponseWriter, r *http.Request, _ []string) {
	var test apitypes.LoginTest
	if !decode(w, r, &test) {
		return
	}
	if test.Vhost != "" && !s.hasVhost(test.Vhost) {
		writeFailure(w, apitypes.WithKind(amqp.KindNoVhost, apitypes.Invalid("there is no vhost %q", test.Vhost)))
		return
	}
	writeJSON(w, s.authenticator.Checker().Test(r.Context(), test, remote.Addr(r)))
}
