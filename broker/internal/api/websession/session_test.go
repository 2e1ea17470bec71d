package websession

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

var admin = users.User{Name: "admin", Tags: []string{"management"}}

// newSessions returns the sessions of a topology that has the user admin, but no key yet.
func newSessions(t *testing.T) *Sessions {
	state := topology.New()
	change := func(_ context.Context, op []byte) error {
		index := state.Applied() + 1
		return state.Apply(index, topology.AppendSubmission(topology.AppendBatch(nil, 1), 1, index, op), new(topology.Effects))
	}
	testsupport.Must(t, change(t.Context(), topology.AppendPutUser(nil, admin)))
	return New(Config{
		View:   func(f func(*topology.State)) { f(state) },
		Change: change,
	})
}

// start starts a session of admin, and returns the value of its cookie.
func start(t *testing.T, s *Sessions, before Account) string {
	t.Helper()
	w := httptest.NewRecorder()
	id := login.Internal(s.config.View, admin.Name)
	testsupport.Must(t, s.Start(t.Context(), w, httptest.NewRequest("POST", "/", nil), id, before))
	return w.Result().Cookies()[0].Value
}

func requestWith(s *Sessions, value string) *http.Request {
	r := httptest.NewRequest("GET", "/", nil)
	r.AddCookie(&http.Cookie{Name: cookieName(s.key(), r), Value: value})
	return r
}

func expectValid(t *testing.T, s *Sessions, what, value string, want bool) {
	t.Helper()
	if _, err := s.User(requestWith(s, value), new(login.Checker)); (err == nil) != want {
		t.Errorf("%s: the cookie %s has the error %v, want it valid: %t", what, value, err, want)
	}
}

func TestASessionNeedsTheClustersKeyAndEndsInTime(t *testing.T) {
	s := newSessions(t)
	a := s.Account(admin.Name)
	expectValid(t, s, "signed before there is a key", newSigned("", a.user, 0, time.Now().Add(time.Hour)), false)
	expectValid(t, s, "the first session", start(t, s, a), true)
	expectValid(t, s, "about to expire", newSigned(s.key(), a.user, 0, time.Now().Add(time.Hour)), true)
	expectValid(t, s, "expired", newSigned(s.key(), a.user, 0, time.Now()), false)
	expectValid(t, s, "signed with another key", newSigned("other", a.user, 0, time.Now().Add(time.Hour)), false)
}

func TestSigningOutEndsAllSessionsOfTheUser(t *testing.T) {
	s := newSessions(t)
	before := s.Account(admin.Name)
	value := start(t, s, before)
	testsupport.Must(t, s.End(t.Context(), httptest.NewRecorder(), requestWith(s, value), new(login.Checker)))
	expectValid(t, s, "a copy of the cookie", value, false)
	expectValid(t, s, "a login that began before", start(t, s, before), false)
	expectValid(t, s, "a later login", start(t, s, s.Account(admin.Name)), true)
}

func TestAPasswordThatChangesDuringTheLoginGetsNoSession(t *testing.T) {
	s := newSessions(t)
	before := s.Account(admin.Name)
	changed := admin
	changed.PasswordHash = users.HashPassword([]byte("salt"), "other")
	testsupport.Must(t, s.config.Change(t.Context(), topology.AppendPutUser(nil, changed)))
	expectValid(t, s, "the old password's session", start(t, s, before), false)
}

func TestASessionCookieHasOneSpelling(t *testing.T) {
	s := newSessions(t)
	value := start(t, s, s.Account(admin.Name))
	expectValid(t, s, "the cookie itself", value, true)
	others := append(testlogin.Respellings(value), strings.Replace(value, ".", ".+", 1), strings.Replace(value, ".", ".0", 1))
	for _, other := range others {
		expectValid(t, s, "another spelling", other, false)
	}
}

// The end of a text in base64 depends on the length of its bytes modulo 3, so the test tries all three.
func TestAnOutsideSessionCookieHasOneSpelling(t *testing.T) {
	s, r := newSessions(t), httptest.NewRequest("GET", "/api/whoami", nil)
	seen := map[int]bool{}
	for name := "a"; len(seen) < 3; name += string(rune('a' + len(name))) {
		value, _, err := newOutside("key", &login.Identity{Name: name}, 0, time.Now().Add(time.Hour))
		testsupport.Must(t, err)
		value = strings.TrimPrefix(value, outsideMark)
		seen[len(value)%4] = true
		if _, err := s.outsideUser(r, new(login.Checker), "key", value); errors.Is(err, errNoSession) {
			t.Fatalf("the cookie %s can't be opened, want it opened", value)
		}
		for _, other := range testlogin.Respellings(value) {
			if _, err := s.outsideUser(r, new(login.Checker), "key", other); !errors.Is(err, errNoSession) {
				t.Errorf("the cookie %s, spelled %s: got the error %v, want %v", value, other, err, errNoSession)
			}
		}
	}
}
