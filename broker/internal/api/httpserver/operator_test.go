package httpserver

import (
	"context"
	"net"
	"net/http"
	"strings"
	"testing"
)

func TestTokenWorksOnlyFromLocalMachine(t *testing.T) {
	s := newServer(newFake())
	s.config.Token = "secret"
	for _, c := range []struct {
		what, remote, local, token string
		code                       int
	}{
		{"loopback", "127.0.0.1:4000", "127.0.0.1", "secret", 200},
		{"the machine's own address", "10.0.0.1:4000", "10.0.0.1", "secret", 200},
		{"another machine", "10.0.0.2:4000", "10.0.0.1", "secret", 401},
		{"a wrong token", "127.0.0.1:4000", "127.0.0.1", "Secret", 401},
		{"no token", "127.0.0.1:4000", "127.0.0.1", "", 401},
	} {
		r := request("GET", "/api/users")
		r.RemoteAddr = c.remote
		r.Header.Set("Authorization", "Bearer "+c.token)
		r = r.WithContext(context.WithValue(r.Context(), http.LocalAddrContextKey, &net.TCPAddr{IP: net.ParseIP(c.local), Port: 15672}))
		if w := serve(s, r); w.Code != c.code {
			t.Errorf("%s: status = %d, want %d", c.what, w.Code, c.code)
		}
	}
	s.config.Token = "" // This disables the token.
	r := request("GET", "/api/users")
	r.Header.Set("Authorization", "Bearer ")
	expectStatus(t, "with the token disabled", serve(s, r), 401)
}

// When a broker queries other brokers for the operator, those queries have the operator's rights.
func TestAnOperatorSeesTheWholeCluster(t *testing.T) {
	s, _ := brokersOf()
	s.config.Token = "secret"
	r := request("GET", "/api/connections")
	r.Header.Set("Authorization", "Bearer secret")
	if list := decoded[[]object](t, serve(s, r)); len(list) != 3 {
		t.Errorf("the operator sees %d connections, want 3", len(list))
	}
}

// The request needs an AMQP login. A login with the token would fail, and would count as a wrong
// password from this machine. So the server refuses the request before it tries to log in.
func TestTokenIsRefusedBeforeAMQPLogin(t *testing.T) {
	s := newServer(newFake())
	s.config.Token = "secret"
	for _, r := range []*http.Request{withBody(request("PUT", "/api/queues/%2f/new"), `{}`), request("GET", "/api/aliveness-test/%2f")} {
		r.Header.Set("Authorization", "Bearer secret")
		w := serve(s, r)
		if text := body(w); w.Code != 401 || !strings.Contains(text, "needs a user") {
			t.Errorf("%s: got %d %s, want 401 because the request needs a user", r.URL, w.Code, text)
		}
	}
}
