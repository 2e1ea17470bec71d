package amqp091server

import (
	"crypto/tls"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestHealthChecksAreQuietAndAProxyGetsAHint(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer listener.Close()
	for _, c := range []struct {
		name, sent string
		reset      bool
		want       string
	}{
		{"a check that closes", "", false, ""},
		{"a check that resets", "", true, ""},
		{"another protocol", "GET / HTTP/1.1\r\n", false, "connection refused"},
		{"PROXY, version 1", "PROXY TCP4 192.0.2.7 192.0.2.1 4000 5672\r\n", false, "--proxy-from"},
		{"PROXY, version 2", "\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00", false, "--proxy-from"},
	} {
		for _, secure := range []bool{false, true} {
			client, err := net.Dial("tcp", listener.Addr().String())
			testsupport.Must(t, err)
			socket, err := listener.Accept()
			testsupport.Must(t, err)
			_, err = io.WriteString(client, c.sent)
			testsupport.Must(t, err)
			if c.reset {
				testsupport.Must(t, client.(*net.TCPConn).SetLinger(0))
			}
			client.Close()
			if secure {
				socket = tls.Server(socket, new(tls.Config))
			}
			var lines strings.Builder
			s := newTestServer(topology.New(), nil)
			s.Log = slog.New(slog.NewTextHandler(&lines, nil))
			s.ServeConn(t.Context(), socket)
			if got := lines.String(); !strings.Contains(got, c.want) || (c.want == "" && got != "") {
				t.Errorf("%s, TLS %t: got the log %q, want %q", c.name, secure, got, c.want)
			}
		}
	}
}
