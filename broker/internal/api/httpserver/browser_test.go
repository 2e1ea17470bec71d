package httpserver

import (
	"strings"
	"testing"
)

// A browser attaches its saved credentials to a request, even if a page of another site sends it.
func TestCrossOriginChangesAreRefused(t *testing.T) {
	for _, c := range []struct {
		name, header, value, method string
		code                        int
	}{
		{"another site's page", "Sec-Fetch-Site", "cross-site", "POST", 403},
		{"another site's page", "Sec-Fetch-Site", "cross-site", "PUT", 403},
		{"another port's page", "Sec-Fetch-Site", "same-site", "DELETE", 403},
		{"an older browser", "Origin", "http://elsewhere.example", "POST", 403},
		{"the broker's own page", "Sec-Fetch-Site", "same-origin", "PUT", 201},
		{"a client that is not a browser", "X-None", "", "PUT", 201},
	} {
		f := newFake()
		r := withBody(request(c.method, "/api/users/fay"), `{"password":"x","tags":"administrator"}`)
		r.Header.Set(c.header, c.value)
		w := serve(newServer(f), r)
		if got := body(w); w.Code != c.code || (c.code == 403 && !strings.Contains(got, `"error":"cross_origin"`)) {
			t.Errorf("%s, %s: %d %s, want %d", c.name, c.method, w.Code, got, c.code)
		}
		if made := f.state.Users().Named("fay") != nil; made != (c.code == 201) {
			t.Errorf("%s, %s: user created: %v, want the opposite", c.name, c.method, made)
		}
	}
	r := request("GET", "/api/overview")
	r.Header.Set("Sec-Fetch-Site", "cross-site") // The user follows a link from another site.
	expectStatus(t, "following a link from another site", serve(newServer(newFake()), r), 200)
}

// An attacker can point a DNS name to a loopback address. The attacker's page then has the same
// origin as the API, and can log in with the well-known password of the user "guest".
func TestGuestRequiresLoopbackHostHeader(t *testing.T) {
	s := newServer(newFake())
	for host, code := range map[string]int{
		"localhost": 200, "LocalHost:15672": 200, "127.0.0.1": 200, "127.0.0.2:8080": 200, "[::1]:15672": 200, "[::1]": 200,
		"rebound.example": 401, "rebound.example:15672": 401, "localhost.example": 401, "127.0.0.1.example": 401,
		"192.0.2.7:15672": 401, "": 401,
	} {
		r := request("GET", "/api/whoami")
		r.Host = host
		expectStatus(t, "guest with Host "+host, serve(s, r), code)
		r.SetBasicAuth("admin", "secret")
		expectStatus(t, "admin with Host "+host, serve(s, r), 200)
	}
}

func TestRemoteClientsBehindLocalProxyAreNotLocal(t *testing.T) {
	s := newServer(newFake())
	s.config.Token = "token"
	for headers, code := range map[string]int{
		"X-Forwarded-For: 127.0.0.1, ::1":                          200,
		`Forwarded: for="[::1]:4711";host=localhost;by=192.0.2.1`:  200,
		"X-Forwarded-For: 192.0.2.7":                               401,
		"X-Forwarded-For: 127.0.0.1, 192.0.2.7":                    401,
		"X-Forwarded-For: 127.0.0.1\nX-Forwarded-For: 192.0.2.7":   401,
		"X-Forwarded-Host: mq.example":                             401,
		"X-Real-IP: 2001:db8::1":                                   401,
		`Forwarded: for=127.0.0.1, proto=http;For="[2001:db8::1]"`: 401,
		"Forwarded: for=unknown":                                   401,
	} {
		r := request("GET", "/api/whoami")
		for line := range strings.SplitSeq(headers, "\n") {
			name, value, _ := strings.Cut(line, ": ")
			r.Header.Add(name, value)
		}
		guest := serve(s, r).Code
		r.Header.Set("Authorization", "Bearer token")
		token := serve(s, r).Code
		r.SetBasicAuth("admin", "secret")
		if got, want := [3]int{guest, token, serve(s, r).Code}, [3]int{code, code, 200}; got != want {
			t.Errorf("headers %q: statuses for guest, the local token and admin = %v, want %v", headers, got, want)
		}
	}
}
