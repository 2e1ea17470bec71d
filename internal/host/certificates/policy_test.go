package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

const (
	accepted = "<nil>"
	noList   = "needs a current revocation list"
)

// company has a root, and an intermediate that has signed the broker's certificate.
type company struct {
	t           *testing.T
	root, staff *testcert.Authority
	source      *Source
}

func openQuietly(f Files) (*Source, error) {
	return Open(Config{Use: "clients", Files: f, Logger: slog.New(slog.DiscardHandler)})
}

func newCompany(t *testing.T) company {
	root := testcert.NewAuthority(t)
	staff := root.Intermediate("staff")
	own := staff.Issue("broker")
	source, err := openQuietly(Files{Cert: own.CertFile, Key: own.KeyFile, CA: staff.CAFile, Issuers: staff.CAFile})
	testsupport.Must(t, err)
	return company{t, root, staff, source}
}

func (c company) server(p Policy) *tls.Config {
	p.Clients = tls.RequireAndVerifyClientCert
	config, err := c.source.Listener(p)
	testsupport.Must(c.t, err)
	return config
}

// client trusts only the root.
func (c company) client(own testcert.Certificate) *tls.Config {
	return &tls.Config{
		RootCAs: c.root.Roots(), ServerName: "127.0.0.1", Certificates: []tls.Certificate{own.TLS},
		ClientSessionCache: tls.NewLRUClientSessionCache(1),
	}
}

// expect checks the server's error in a handshake.
func (c company) expect(what string, server, client *tls.Config, want string) (resumed bool) {
	c.t.Helper()
	near, far := testsupport.TCPPair(c.t)
	var reading sync.WaitGroup
	defer reading.Wait()
	reading.Go(func() { _, _ = io.ReadAll(tls.Client(near, client)) })
	conn := tls.Server(far, server)
	defer conn.Close()
	testsupport.ExpectText(c.t, what, fmt.Sprint(conn.Handshake()), want)
	return conn.ConnectionState().DidResume
}

func (c company) save(dir, name string, list []byte) {
	testsupport.Must(c.t, os.WriteFile(filepath.Join(dir, name), list, 0o600))
}

func TestAPolicyLimitsTheHandshake(t *testing.T) {
	c := newCompany(t)
	alice := c.staff.Issue("alice")
	for what, row := range map[string]struct {
		policy Policy
		newest uint16
		want   string
	}{
		"the completed chain":  {Policy{}, 0, accepted},
		"depth 1":              {Policy{MaxChain: 3}, 0, accepted},
		"depth 0":              {Policy{MaxChain: 2}, 0, "needs a depth of 1, but the limit is 0"},
		"TLS 1.3 alone":        {Policy{Version: tls.VersionTLS13}, tls.VersionTLS12, "unsupported versions"},
		"a listed cipher":      {Policy{Version: tls.VersionTLS12, Ciphers: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA}}, 0, accepted},
		"Go's unlisted choice": {Policy{Ciphers: []uint16{tls.TLS_AES_256_GCM_SHA384}}, 0, "add it to the ciphers"},
		"no curve in common":   {Policy{Curves: []tls.CurveID{tls.X25519MLKEM768}}, tls.VersionTLS12, "no cipher suite"},
	} {
		client := c.client(alice)
		client.MaxVersion = row.newest
		c.expect(what, c.server(row.policy), client, row.want)
	}
}

func TestAListenerThatNobodyCouldUseIsRefused(t *testing.T) {
	c := newCompany(t)
	for want, policy := range map[string]Policy{
		"the ECDSA key":            {Version: tls.VersionTLS12, Ciphers: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384}},
		"no valid revocation list": {Revocation: Revocation{Check: CheckPeer, Directories: []string{t.TempDir()}}},
		"create the directory":     {Revocation: Revocation{Check: CheckBestEffort, Directories: []string{t.TempDir() + "/missing"}}},
	} {
		_, err := c.source.Listener(policy)
		testsupport.ExpectText(t, "the error", fmt.Sprint(err), want)
	}
}

func TestEncryptedKeysNeedTheirPassword(t *testing.T) {
	ca := testcert.NewAuthority(t)
	own := ca.Issue("broker")
	modern, legacy := ca.Encrypt(own, "secret")
	for _, key := range []string{modern, legacy} {
		for password, want := range map[string]string{"secret": accepted, "wrong": "correct the password", "": "ssl_options.password"} {
			_, err := openQuietly(Files{Cert: own.CertFile, Key: key, Password: password})
			testsupport.ExpectText(t, key+" with "+password, fmt.Sprint(err), want)
		}
	}
}

// scopedTo returns a template for a list that covers only the certificates with one short URL.
func scopedTo(url string) x509.RevocationList {
	value := []byte(url)
	for _, tag := range []byte{0x86, 0xa0, 0xa0, 0x30} {
		value = append([]byte{tag, byte(len(value))}, value...)
	}
	return x509.RevocationList{ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 28}, Critical: true, Value: value}}}
}

func TestOnlyACurrentListOfItsIssuerClearsACertificate(t *testing.T) {
	c := newCompany(t)
	c.staff.ListURL = "ldap:///first"
	alice := c.staff.Issue("alice")
	var plain x509.RevocationList
	delta := x509.RevocationList{ExtraExtensions: []pkix.Extension{{Id: asn1.ObjectIdentifier{2, 5, 29, 27}, Critical: true, Value: []byte{2, 1, 1}}}}
	empty, revoked := c.staff.Revoke(plain), "is revoked"
	for what, row := range map[string]struct {
		lists             [][]byte
		chain, peer, best string
	}{
		"all lists":            {[][]byte{empty, c.root.Revoke(plain)}, accepted, accepted, accepted},
		"no list of the root":  {[][]byte{empty}, noList, accepted, accepted},
		"revoked":              {[][]byte{empty, c.staff.Revoke(delta, alice.TLS.Leaf), c.root.Revoke(plain)}, revoked, revoked, revoked},
		"revoked intermediate": {[][]byte{empty, c.root.Revoke(plain, c.staff.Own())}, revoked, accepted, revoked},
		"expired":              {[][]byte{c.staff.Revoke(x509.RevocationList{NextUpdate: time.Now().Add(-time.Minute)})}, noList, noList, accepted},
		"another key":          {[][]byte{c.root.Intermediate("staff").Revoke(plain, alice.TLS.Leaf)}, noList, noList, accepted},
		"only a delta":         {[][]byte{c.staff.Revoke(delta)}, noList, noList, accepted},
		"its scope":            {[][]byte{c.staff.Revoke(scopedTo("ldap:///first"))}, noList, accepted, accepted},
		"another scope":        {[][]byte{c.staff.Revoke(scopedTo("ldap:///second"))}, noList, noList, accepted},
	} {
		dir := t.TempDir()
		for i, list := range row.lists {
			c.save(dir, fmt.Sprint("0a1b2c3d.r", i), pem.EncodeToMemory(&pem.Block{Type: "X509 CRL", Bytes: list}))
		}
		for check, want := range map[Check]string{CheckChain: row.chain, CheckPeer: row.peer, CheckBestEffort: row.best} {
			server := c.server(Policy{Revocation: Revocation{Check: check, Directories: []string{dir}}})
			c.expect(fmt.Sprint(what, " with check ", check), server, c.client(alice), want)
		}
	}
}

func TestANewListAlsoStopsResumedSessions(t *testing.T) {
	c := newCompany(t)
	alice, dir := c.staff.Issue("alice"), t.TempDir()
	for _, version := range []uint16{tls.VersionTLS12, tls.VersionTLS13} {
		c.save(dir, "staff.crl", c.staff.Revoke(x509.RevocationList{}))
		server := c.server(Policy{Version: version, Revocation: Revocation{Check: CheckBestEffort, Directories: []string{dir}}})
		client := c.client(alice)
		c.expect("at first", server, client, accepted)
		if !c.expect("again", server, client, accepted) {
			t.Error("the second handshake should resume the session")
		}
		c.save(dir, "staff.crl", c.staff.Revoke(x509.RevocationList{}, alice.TLS.Leaf))
		c.expect("with the new list", server, client, "is revoked")
		c.save(dir, "staff.crl", []byte("half written"))
		c.expect("with a damaged list", server, client, "is revoked")
	}
}

func TestADownloadedListIsSharedAndOutlastsABadAnswer(t *testing.T) {
	c := newCompany(t)
	var answer atomic.Value
	var downloads atomic.Int32
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		downloads.Add(1)
		_, _ = w.Write(answer.Load().([]byte))
	}))
	defer site.Close()
	c.staff.ListURL = site.URL
	alice := c.staff.Issue("alice").TLS.Leaf
	r, err := openRevocations(Revocation{Check: CheckPeer, Download: time.Minute}, slog.New(slog.DiscardHandler))
	testsupport.Must(t, err)
	for i, step := range []struct {
		answer []byte
		want   string
	}{
		{[]byte("<html>"), noList},
		{c.staff.Revoke(x509.RevocationList{}), accepted},
		{c.root.Revoke(x509.RevocationList{}), accepted},
		{c.staff.Revoke(x509.RevocationList{}, alice), "is revoked"},
	} {
		answer.Store(step.answer)
		r.location(site.URL).loading.next = time.Time{}
		r.refreshNow(t.Context(), site.URL).Wait()
		for range 2 {
			testsupport.ExpectText(t, fmt.Sprint("step ", i), fmt.Sprint(r.checkChain([]*x509.Certificate{alice, c.staff.Own()})), step.want)
		}
		if got := downloads.Swap(0); got != 1 {
			t.Errorf("step %d: %d downloads, want 1", i, got)
		}
	}
}
