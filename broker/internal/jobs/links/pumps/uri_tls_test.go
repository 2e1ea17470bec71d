package pumps

import (
	"crypto/tls"
	"crypto/x509"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

func TestALinkDecryptsItsKeyAndCompletesItsChain(t *testing.T) {
	middle := testcert.NewAuthority(t).Intermediate("middle")
	own := middle.Issue("link")
	encrypted, _ := middle.Encrypt(own, "sesame")
	for password, want := range map[string]bool{"sesame": true, "sesame2": false, "": false} {
		query := url.Values{"cacertfile": {middle.CAFile}, "certfile": {own.CertFile}, "keyfile": {encrypted}, "password": {password}}
		err := CheckTLSDefaults(query.Encode())
		if (err == nil) != want || (err != nil && strings.Contains(err.Error(), "sesame")) {
			t.Fatalf("the password %q: got %v; want no secret, and success: %t", password, err, want)
		}
		if !want {
			continue
		}
		options, _ := overlayTLSOptions(query, url.Values{"password": {"not for this key"}})
		config, err := options.config("host")
		if err != nil {
			t.Fatal(err)
		}
		if chain := config.Certificates[0].Certificate; len(chain) < 2 || string(chain[1]) != string(middle.Own().Raw) {
			t.Errorf("got a chain of %d certificates, want the intermediate as the second", len(chain))
		}
	}
}

func TestTheDefaultDepthAndRevocationListsApplyToAServer(t *testing.T) {
	root := testcert.NewAuthority(t)
	middle := root.Intermediate("middle")
	shown := tls.ConnectionState{PeerCertificates: []*x509.Certificate{middle.Intermediate("server").Own(), middle.Own()}}
	revoking := func(revoked ...*x509.Certificate) string {
		dir := t.TempDir()
		if err := os.WriteFile(filepath.Join(dir, "a.crl"), middle.Revoke(x509.RevocationList{}, revoked...), 0o600); err != nil {
			t.Fatal(err)
		}
		return "crl_check=peer&crl_dir=" + url.QueryEscape(dir)
	}
	for query, want := range map[string]bool{"depth=0": false, "depth=1": true, revoking(): true, revoking(shown.PeerCertificates[0]): false} {
		defaults, _ := url.ParseQuery(query)
		options, err := overlayTLSOptions(defaults, url.Values{"cacertfile": {root.CAFile}})
		if err != nil {
			t.Fatal(err)
		}
		config, err := options.config("host")
		if err != nil {
			t.Fatal(err)
		}
		if err := config.VerifyConnection(shown); (err == nil) != want {
			t.Errorf("%s, with one intermediate: got %v; want success: %t", query, err, want)
		}
	}
}
