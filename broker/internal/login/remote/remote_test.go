package remote

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// request returns a request that is never sent. The header has the form "Name: value", or is empty.
func request(from, host, header string) *http.Request {
	r := &http.Request{RemoteAddr: from, Host: host, Header: http.Header{}}
	if name, value, found := strings.Cut(header, ": "); found {
		r.Header.Set(name, value)
	}
	return r
}

func TestAClientIsLocalOnlyIfNothingNamesAnotherHost(t *testing.T) {
	const local, nobody = "127.0.0.1:1", "0.0.0.0:0"
	for _, c := range []struct{ from, host, header, want string }{
		{local, "localhost:15672", "", local},
		{local, "[::1]:15672", "X-Forwarded-For: ::1", local},
		{local, "broker.example", "", nobody},
		{local, "localhost", "X-Forwarded-For: 127.0.0.1, 192.0.2.1", nobody},
		{local, "localhost", "X-Real-IP: 192.0.2.1", nobody},
		{local, "localhost", `Forwarded: proto=http;host="broker.example"`, nobody},
		{"192.0.2.1:1", "localhost", "X-Forwarded-For: 127.0.0.1", "192.0.2.1:1"},
		{"no address", "localhost", "", nobody},
	} {
		if got := Addr(request(c.from, c.host, c.header)).String(); got != c.want {
			t.Errorf("%+v has the address %s", c, got)
		}
	}
}

func TestTheFirstProxyTellsTheSchemeAndTheHost(t *testing.T) {
	r := request("", "inner", "Forwarded: proto=https;host=outer, proto=http;host=middle")
	if !OverHTTPS(r) || Host(r) != "outer" {
		t.Errorf("HTTPS is %v and the host is %s, want true and outer", OverHTTPS(r), Host(r))
	}
}

func TestAPrefixIsCutAsAWholeSegment(t *testing.T) {
	for path, want := range map[string]string{"/mq/api/queues/%2F": "/api/queues/%2F", "/mqtt/api": "", "/mq%2Fapi": ""} {
		got := ""
		if below, found := CutPrefix(httptest.NewRequest(http.MethodGet, path, nil), "/mq"); found && Prefix(below) == "/mq" {
			got = below.URL.EscapedPath()
		}
		if got != want {
			t.Errorf("%s becomes %q, want %q", path, got, want)
		}
	}
}
