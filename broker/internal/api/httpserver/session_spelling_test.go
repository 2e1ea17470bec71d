package httpserver

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/login"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testlogin"
)

func TestASessionCookieHasOneSpelling(t *testing.T) {
	s := newServer(newFake())
	cookie := signIn(s, "application/json", signingIn).Result().Cookies()[0]
	expectStatus(t, "the cookie itself", serve(s, with(cookie, "GET", "/api/whoami")), 200)
	others := append(testlogin.Respellings(cookie.Value),
		strings.Replace(cookie.Value, ".", ".+", 1), strings.Replace(cookie.Value, ".", ".0", 1))
	for _, other := range others {
		expectStatus(t, other, serve(s, with(&http.Cookie{Name: cookie.Name, Value: other}, "GET", "/api/whoami")), 401)
	}
}

// The end of a text in base64 depends on the length of its bytes modulo 3, so the test tries all three.
func TestAnOutsideSessionCookieHasOneSpelling(t *testing.T) {
	s, r := newServer(newFake()), httptest.NewRequest("GET", "/api/whoami", nil)
	seen := map[int]bool{}
	for name := "a"; len(seen) < 3; name += string(rune('a' + len(name))) {
		value, _, err := newOutsideSession("key", &login.Identity{Name: name}, 0)
		testsupport.Must(t, err)
		value = strings.TrimPrefix(value, outsideMark)
		seen[len(value)%4] = true
		if _, err := s.outsideSession(r, "key", value); errors.Is(err, errNoSession) {
			t.Fatalf("the cookie %s can't be opened, want it opened", value)
		}
		for _, other := range testlogin.Respellings(value) {
			if _, err := s.outsideSession(r, "key", other); !errors.Is(err, errNoSession) {
				t.Errorf("the cookie %s, spelled %s: got the error %v, want %v", value, other, err, errNoSession)
			}
		}
	}
}
