package login

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/loginconf"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// expectOverTLS logs in at a service with TLS, and expects an error with a text, or "<nil>". The options'
// names and values alternate.
func expectOverTLS(t *testing.T, server *tls.Config, want string, options ...string) {
	t.Helper()
	service := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "allow") }))
	service.TLS = server
	service.Config.ErrorLog = log.New(io.Discard, "", 0)
	service.StartTLS()
	defer service.Close()
	settings := map[string]string{"auth_backends.1": "http", "auth_http.user_path": service.URL}
	for i := 0; i < len(options); i += 2 {
		settings["auth_http.ssl_options."+options[i]] = options[i+1]
	}
	c, _ := checkerWith(t, settings)
	if _, err := logIn(t, c, "a", "p"); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("%v: got %v, want %s", options, err, want)
	}
}

func TestABackendsNameAndAuthorityAreChecked(t *testing.T) {
	ca, other := testcert.NewAuthority(t), testcert.NewAuthority(t)
	server := &tls.Config{Certificates: []tls.Certificate{ca.IssueForHost("service.test").TLS}, MaxVersion: tls.VersionTLS12}
	expectOverTLS(t, server, "127.0.0.1 because", "cacertfile", ca.CAFile, "hostname_verification", "none")
	expectOverTLS(t, server, "<nil>", "cacertfile", ca.CAFile, "sni", "service.test", "depth", "0")
	expectOverTLS(t, server, "<nil>", "cacertfile", ca.CAFile, "sni", "disable")
	expectOverTLS(t, server, "unknown authority", "cacertfile", other.CAFile, "sni", "disable")
	expectOverTLS(t, server, "<nil>", "verify", "verify_none")
	expectOverTLS(t, server, "protocol version", "verify", "verify_none", "versions.1", "tlsv1.3")
}

func TestDepthCountsTheIntermediates(t *testing.T) {
	state := tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{make([]*x509.Certificate, 4)}}
	for depth, want := range map[int]bool{1: false, 2: true} {
		if err := verifyServer(loginconf.TLS{Depth: depth}, nil, state); (err == nil) != want {
			t.Errorf("two intermediates at the depth %d: got %v, want acceptance to be %t", depth, err, want)
		}
	}
}
