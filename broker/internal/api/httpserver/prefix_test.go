package httpserver

import (
	"net/http/httptest"
	"testing"
)

func TestEveryPathAnswersWithAndWithoutThePrefix(t *testing.T) {
	s := newServer(newFake())
	for _, prefix := range []string{"/mq", "/a/b", "/api", "/api/mq", "/healthz"} {
		s.config.PathPrefix = prefix
		for _, root := range []string{"", prefix} {
			w := serve(s, withBody(httptest.NewRequest("POST", root+"/api/login", nil), signingIn))
			cookies := w.Result().Cookies()
			if len(cookies) != 1 || cookies[0].Path != root+"/" {
				t.Fatalf("prefix %s: signing in gives %d and %v, want one cookie for %s/", prefix, w.Code, cookies, root)
			}
			for _, path := range []string{"/", "/icon.svg", "/healthz", "/ports", "/api/whoami"} {
				expectStatus(t, prefix+": "+root+path, serve(s, with(cookies[0], "GET", root+path)), 200)
			}
		}
	}
}

func TestThePrefixEndsAtASlashAndNeedsALogin(t *testing.T) {
	s := newServer(newFake())
	s.config.PathPrefix = "/mq"
	for path, want := range map[string]int{"/mq/api/whoami": 401, "/mqhealthz": 404, "/mq%2Fhealthz": 404, "/mq/mq/healthz": 404} {
		expectStatus(t, path, serve(s, httptest.NewRequest("GET", path, nil)), want)
	}
	if to := serve(s, httptest.NewRequest("GET", "/mq?a=b", nil)).Header().Get("Location"); to != "/mq/?a=b" {
		t.Errorf("/mq?a=b leads to %q, want /mq/?a=b", to)
	}
}
