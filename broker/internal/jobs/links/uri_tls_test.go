package links

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestTheDefaultDepthBoundsAServersChain(t *testing.T) {
	root := testcert.NewAuthority(t)
	middle := root.Intermediate("middle")
	shown := tls.ConnectionState{PeerCertificates: []*x509.Certificate{middle.Intermediate("server").Own(), middle.Own()}}
	for depth, want := range map[string]bool{"0": false, "1": true} {
		options, err := overlayTLSOptions(url.Values{"depth": {depth}}, url.Values{"cacertfile": {root.CAFile}})
		if err != nil {
			t.Fatal(err)
		}
		config, err := options.config("host")
		if err != nil {
			t.Fatal(err)
		}
		if err := config.VerifyConnection(shown); (err == nil) != want {
			t.Errorf("depth %s with one intermediate: got %v; want success: %t", depth, err, want)
		}
	}
}
