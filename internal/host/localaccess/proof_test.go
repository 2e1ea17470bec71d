package localaccess

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"
)

func TestOnlyTheBrokerCanProveItself(t *testing.T) {
	access := New("b1", nil)
	broker := httptest.NewServer(http.HandlerFunc(access.Prove))
	defer broker.Close()
	relay := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: broker.Listener.Addr().String()})
	for _, c := range []struct {
		name, key string
		listener  http.HandlerFunc
		want      error
	}{
		{"the broker", access.Key, access.Prove, nil},
		{"a file without a key", "", new(Access).Prove, errNotTheBroker},
		{"another broker", access.Key, New("b1", nil).Prove, errNotTheBroker},
		{"another program", access.Key, http.NotFound, errNotTheBroker},
		{"a relay to the broker", access.Key, relay.ServeHTTP, errNotTheBroker},
	} {
		server := httptest.NewServer(c.listener)
		read := Access{API: server.URL, Key: c.key}
		conn, err := read.Dial(t.Context(), "tcp", server.Listener.Addr().String())
		if !errors.Is(err, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, err, c.want)
		}
		if err == nil {
			_ = conn.Close()
		}
		server.Close()
	}
}
