package httpserver

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/model/users"
)

// signIn sends credentials as the web page does.
func signIn(s *Server, kind, text string) *httptest.ResponseRecorder {
	r := withBody(httptest.NewRequest("POST", "/api/login", nil), text)
	r.RemoteAddr, r.Host = "192.0.2.9:40000", "broker.example:15672"
	r.Header.Set("Content-Type", kind)
	r.Header.Set(pageHeader, "MirrorMQ")
	return serve(s, r)
}

// with returns a request that has the cookie and no password.
func with(cookie *http.Cookie, method, path string) *http.Request {
	r := httptest.NewRequest(method, path, nil)
	r.RemoteAddr, r.Host = "192.0.2.9:40000", "broker.example:15672"
	r.AddCookie(&http.Cookie{Name: cookie.Name, Value: cookie.Value})
	return r
}

const signingIn = `{"username":"admin","password":"secret"}`

func TestSessionCookieReplacesPassword(t *testing.T) {
	f := newFake()
	s := newServer(f)
	for kind, text := range map[string]string{"application/json": signingIn, "application/x-www-form-urlencoded": "username=admin&password=secret"} {
		w := signIn(s, kind, text)
		if w.Code != 200 || !strings.Contains(body(w), `"name":"admin"`) || len(w.Result().Cookies()) != 1 {
			t.Fatalf("signing in with %s: got status %d, body %s and headers %v; want 200 for the user admin and one cookie", kind, w.Code, body(w), w.Header())
		}
		cookie := w.Result().Cookies()[0]
		if !cookie.HttpOnly || cookie.SameSite != http.SameSiteStrictMode || strings.Contains(cookie.Value, "secret") {
			t.Errorf("the cookie is %v, want HttpOnly, SameSite=Strict and no password", cookie)
		}
		expectStatus(t, kind+", at another broker", serve(newServer(f), with(cookie, "GET", "/api/whoami")), 200)
		r := with(cookie, "PUT", "/api/vhosts/v")
		r.Header.Set("Origin", "http://elsewhere.example")
		expectStatus(t, "a cross-origin request", serve(s, r), 403)
	}
	w := signIn(s, "application/json", `{"username":"admin","password":"wrong"}`)
	if w.Code != 401 || w.Header().Get("WWW-Authenticate") != "" || len(w.Result().Cookies()) > 0 {
		t.Errorf("a wrong password got status %d and headers %v, want 401 without WWW-Authenticate or a cookie", w.Code, w.Header())
	}
	if w := signIn(s, "application/json", `{"username":"guest","password":"guest"}`); w.Code != 401 {
		t.Errorf("signing in as guest from a remote address: got status %d, want 401", w.Code)
	}
	f.addUser("admin", "")
	if w := signIn(s, "application/json", signingIn); w.Code != 401 || !strings.Contains(body(w), "Not management user") || len(w.Result().Cookies()) > 0 {
		t.Errorf("signing in as a user without tags: status %d, want 401 without a cookie", w.Code)
	}
}

func TestInvalidSessionCookiesAreRefused(t *testing.T) {
	for name, end := range map[string]func(*fakeSource, *http.Cookie){
		"a changed password": func(f *fakeSource, _ *http.Cookie) {
			hash := users.HashPassword([]byte("salt"), "other")
			f.must(topology.AppendPutUser(nil, users.User{Name: "admin", PasswordHash: hash, Tags: []string{"management"}}))
		},
		"changed tags":         func(f *fakeSource, _ *http.Cookie) { f.addUser("admin", "administrator") },
		"a deleted user":       func(f *fakeSource, _ *http.Cookie) { f.must(topology.AppendDeleteUser(nil, "admin")) },
		"signing out":          func(f *fakeSource, c *http.Cookie) { serve(newServer(f), with(c, "DELETE", "/api/login")) },
		"a forged expiry time": func(_ *fakeSource, c *http.Cookie) { c.Value = strings.Replace(c.Value, ".1", ".2", 1) },
		"a forged user name":   func(_ *fakeSource, c *http.Cookie) { c.Value = "Z3Vlc3Q" + c.Value[strings.Index(c.Value, "."):] },
		"a missing signature":  func(_ *fakeSource, c *http.Cookie) { c.Value = c.Value[:strings.LastIndex(c.Value, ".")] },
	} {
		f := newFake()
		s := newServer(f)
		cookie := signIn(s, "application/json", signingIn).Result().Cookies()[0]
		if w := serve(s, with(cookie, "GET", "/api/whoami")); w.Code != 200 {
			t.Fatalf("%s: got status %d before the change, want 200", name, w.Code)
		}
		end(f, cookie)
		expectStatus(t, name+", after the change", serve(s, with(cookie, "GET", "/api/whoami")), 401)
	}
}

func TestGuestsSessionWorksOnlyFromLoopback(t *testing.T) {
	s := newServer(newFake())
	cookie := serve(s, withBody(request("POST", "/api/login"), `{"username":"guest","password":"guest"}`)).Result().Cookies()[0]
	r := with(cookie, "GET", "/api/whoami")
	expectStatus(t, "guest's session from a remote address", serve(s, r), 401)
	r.RemoteAddr, r.Host = "127.0.0.1:40000", "localhost:15672"
	expectStatus(t, "guest's session from loopback", serve(s, r), 200)
}

// HTTPS needs its own cookie name, because browsers don't let an HTTP response overwrite a Secure cookie.
func TestHTTPSHasACookieOfItsOwn(t *testing.T) {
	s := newServer(newFake())
	plain := signIn(s, "application/json", signingIn).Result().Cookies()[0]
	for name, secure := range map[string]func(*http.Request){
		"TLS":     func(r *http.Request) { r.TLS = &tls.ConnectionState{} },
		"a proxy": func(r *http.Request) { r.Header.Set("X-Forwarded-Proto", "https") },
	} {
		send := func(r *http.Request) *httptest.ResponseRecorder {
			secure(r)
			return serve(s, r)
		}
		cookie := send(withBody(request("POST", "/api/login"), signingIn)).Result().Cookies()[0]
		if cookie.Name == plain.Name || !cookie.Secure || plain.Secure {
			t.Errorf("%s: the cookie is %v for HTTPS and %v for HTTP, want different names and Secure only for HTTPS", name, cookie, plain)
		}
		if w := send(with(cookie, "GET", "/api/whoami")); w.Code != 200 {
			t.Errorf("%s: got %d with the cookie, want 200", name, w.Code)
		}
		if gone := send(with(cookie, "DELETE", "/api/login")).Result().Cookies()[0]; gone.Name != cookie.Name || gone.MaxAge >= 0 {
			t.Errorf("%s: signing out sets %v, want %s deleted", name, gone, cookie.Name)
		}
	}
}
