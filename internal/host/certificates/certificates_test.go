package certificates

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/testcert"
)

// lines is a log that tests can read while it is being written.
type lines struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// take returns what was logged since the last call.
func (l *lines) take() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	defer l.text.Reset()
	return l.text.String()
}

func config(c testcert.Certificate, ca string, log *lines) Config {
	return Config{Use: "test", Files: Files{Cert: c.CertFile, Key: c.KeyFile, CA: ca}, Logger: slog.New(slog.NewTextHandler(log, nil))}
}

func TestChangedFilesAreReloadedUnlessInvalid(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, log := testcert.NewAuthority(t), &lines{}
		first := a.Issue("server")
		s, err := Open(config(first, "", log))
		testsupport.Must(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); s.Follow(ctx) }()
		shows := func(want testcert.Certificate, what string) {
			t.Helper()
			if got := s.Certificate(); !got.Leaf.Equal(want.TLS.Leaf) {
				t.Errorf("%s: certificate %v is in use, want %v", what, got.Leaf.SerialNumber, want.TLS.Leaf.SerialNumber)
			}
		}

		// The new certificate has been written, but not yet its key.
		oldKey, err := os.ReadFile(first.KeyFile)
		testsupport.Must(t, err)
		second := a.Issue("server")
		newKey, err := os.ReadFile(second.KeyFile)
		testsupport.Must(t, err)
		write(t, second.KeyFile, oldKey)
		<-time.After(pollInterval + time.Second)
		shows(first, "while the files are half written")
		if text := log.take(); text != "" {
			t.Errorf("want no log output while the files are being written, got %s", text)
		}
		<-time.After(10 * pollInterval)
		if text := log.take(); strings.Count(text, "\n") != 1 || !strings.Contains(text, "is not the key of the certificate") {
			t.Errorf("want one log line about the wrong key, got %s", text)
		}
		if err := s.Reload(); err == nil {
			t.Error("Reload succeeded, want an error about the wrong key")
		}
		shows(first, "after a reload with the wrong key")

		write(t, second.KeyFile, newKey)
		<-time.After(pollInterval + time.Second)
		shows(second, "after the renewal")
		testsupport.ExpectText(t, "the log", log.take(), "new certificate files are in use")
		testsupport.Must(t, os.Remove(second.KeyFile))
		<-time.After(3 * pollInterval)
		shows(second, "after the key file was removed")
		cancel()
		<-done
	})
}

func write(t *testing.T, path string, text []byte) {
	t.Helper()
	testsupport.Must(t, os.WriteFile(path, text, 0o600))
}

func TestFollowWarnsBeforeACertificateExpires(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &lines{}
		a := testcert.NewAuthority(t) // The CA and the certificate are valid for another hour.
		s, err := Open(config(a.Issue("server"), "", log))
		testsupport.Must(t, err)
		// follow runs Follow for the duration d.
		follow := func(d time.Duration) {
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			s.Follow(ctx)
		}
		follow(29 * time.Minute)
		if text := log.take(); text != "" {
			t.Errorf("want no warning until the last half hour, got %s", text)
		}
		follow(20 * time.Minute)
		if text := log.take(); strings.Count(text, "expires soon") != 1 || !strings.Contains(text, "server.pem") {
			t.Errorf("want one warning shortly before the expiry, got %q", text)
		}
		<-time.After(24 * time.Hour)
		follow(time.Minute)
		if text := log.take(); strings.Count(text, "has expired") != 1 {
			t.Errorf("want one error about the expiry a day later, got %q", text)
		}
		a.IssueUntil("server", time.Now().Add(time.Hour))
		follow(time.Minute)
		if text := log.take(); !strings.Contains(text, "in use") || strings.Contains(text, "server.pem expired") {
			t.Errorf("after the renewal the log is %q, want the new files in use and no expiry", text)
		}
	})
}

func TestOpenHandlesCommonFileLayoutsAndMistakes(t *testing.T) {
	a, dir := testcert.NewAuthority(t), t.TempDir()
	c, other := a.Issue("server"), a.Issue("other")
	ca, err := os.ReadFile(a.CAFile)
	testsupport.Must(t, err)
	cert, err := os.ReadFile(c.CertFile)
	testsupport.Must(t, err)
	key, err := os.ReadFile(c.KeyFile)
	testsupport.Must(t, err)
	file := func(name string, parts ...[]byte) string {
		path := filepath.Join(dir, name)
		write(t, path, bytes.Join(parts, nil))
		return path
	}
	bom := []byte("\ufeff")
	locked := []byte("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n-----END ENCRYPTED PRIVATE KEY-----\n")
	for _, test := range []struct {
		name, cert, key, want string
	}{
		{"a byte order mark", file("bom.pem", bom, cert), file("bom.key", bom, key), ""},
		{"the authority before the certificate", file("first.pem", ca, cert), c.KeyFile, ""},
		{"key and certificate in one file", file("one.pem", key, cert), filepath.Join(dir, "one.pem"), ""},
		{"a key in the older EC format", c.CertFile, file("ec.key", olderKey(t, c)), ""},
		{"another certificate's key", c.CertFile, other.KeyFile, "other.key is not the key of the certificate in"},
		{"a key with a passphrase", c.CertFile, file("locked.key", locked), "locked.key has a passphrase"},
		{"files swapped", c.KeyFile, c.CertFile, "server.key has no certificate, but a private key"},
		{"a certificate in DER, not PEM", file("der.pem", c.TLS.Certificate[0]), c.KeyFile, "der.pem has no certificate in PEM"},
		{"no such file", filepath.Join(dir, "none.pem"), c.KeyFile, "none.pem: no such file"},
	} {
		s, err := Open(config(testcert.Certificate{CertFile: test.cert, KeyFile: test.key}, "", &lines{}))
		if test.want != "" {
			if err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("%s: Open returned %v, want an error with %q", test.name, err, test.want)
			}
			continue
		}
		if err != nil {
			t.Errorf("%s: got %v, want the files to be accepted", test.name, err)
		} else if !s.Certificate().Leaf.Equal(c.TLS.Leaf) {
			t.Errorf("%s: the certificate is %s, want the key's certificate", test.name, s.Certificate().Leaf.Subject)
		}
	}
}

// olderKey returns a certificate's key in the format of openssl ecparam.
func olderKey(t *testing.T, c testcert.Certificate) []byte {
	t.Helper()
	der, err := x509.MarshalECPrivateKey(c.TLS.PrivateKey.(*ecdsa.PrivateKey))
	testsupport.Must(t, err)
	return pem.EncodeToMemory(&pem.Block{Type: "EC PRIVATE KEY", Bytes: der})
}

// handshake runs a TLS handshake and returns the errors of the client and the server.
func handshake(t *testing.T, client, server *tls.Config) (atClient, atServer error) {
	t.Helper()
	near, far := testsupport.TCPPair(t)
	accepted := make(chan error, 1)
	go func() {
		defer far.Close()
		accepted <- tls.Server(far, server).Handshake()
	}()
	client = client.Clone()
	client.ServerName = "127.0.0.1"
	atClient = tls.Client(near, client).Handshake()
	return atClient, <-accepted
}

func TestALinkAcceptsOnlyBrokersSignedByItsCA(t *testing.T) {
	a, stranger := testcert.NewAuthority(t), testcert.NewAuthority(t)
	open := func(a *testcert.Authority, name string) *Source {
		t.Helper()
		c := config(a.Issue(name), a.CAFile, &lines{})
		c.Peers, c.Self = []string{"127.0.0.1", "b2.example"}, "127.0.0.1"
		s, err := Open(c)
		testsupport.Must(t, err)
		return s
	}
	b1, b2, b3 := open(a, "b1"), open(a, "b2"), open(stranger, "b3")
	if client, server := handshake(t, b1.Link(), b2.Link()); client != nil || server != nil {
		t.Errorf("brokers of one authority should connect; client: %v, server: %v", client, server)
	}
	if client, _ := handshake(t, b1.Link(), b3.Link()); client == nil {
		t.Error("a server with an unknown CA was trusted, want an error")
	}
	if _, server := handshake(t, b3.Link(), b1.Link()); server == nil {
		t.Error("a client with an unknown CA was accepted, want an error")
	}
	if _, server := handshake(t, &tls.Config{InsecureSkipVerify: true}, b1.Link()); server == nil {
		t.Error("a client without a certificate was accepted, want an error")
	}
	// An authority also signs certificates for services that are not brokers. b4's certificate is of
	// that kind: it does not name the host of any broker.
	c := config(a.Issue("b4"), a.CAFile, &lines{})
	c.Peers, c.Self = []string{"b1.example"}, "b1.example"
	if _, err := Open(c); err == nil || !strings.Contains(err.Error(), "not for this broker's host") {
		t.Errorf("a certificate for another host: got %v, want an error about the host", err)
	}
	elsewhere := open(a, "b5")
	elsewhere.config.Peers = c.Peers
	if client, _ := handshake(t, elsewhere.Link(), b1.Link()); client == nil || !strings.Contains(client.Error(), "none of the cluster's hosts") {
		t.Errorf("a certificate for a host outside the cluster: got %v, want an error about the hosts", client)
	}
	// If brokers must also present a secret, a joining broker (a guest) may connect from any host.
	// Outgoing connections still require a known host.
	b1.config.Guests, elsewhere.config.Peers = true, b1.config.Peers
	b1.config.Peers = c.Peers
	if client, server := handshake(t, elsewhere.Link(), b1.Link()); client != nil || server != nil {
		t.Errorf("a guest should be accepted; client: %v, server: %v", client, server)
	}
	if client, _ := handshake(t, b1.Link(), elsewhere.Link()); client == nil {
		t.Error("b1 connected to an unknown host, want an error")
	}
	b1.config.Joined = func() []string { return []string{"127.0.0.1"} }
	if client, server := handshake(t, b1.Link(), elsewhere.Link()); client != nil || server != nil {
		t.Errorf("b1 should connect to a host that has joined; client: %v, server: %v", client, server)
	}
	b1.config.Peers = elsewhere.config.Peers
	// Once b3's authority is added, b3 can connect without a restart of b1.
	both := []byte{}
	for _, file := range []string{a.CAFile, stranger.CAFile} {
		text, err := os.ReadFile(file)
		testsupport.Must(t, err)
		both = append(both, text...)
	}
	write(t, a.CAFile, both)
	write(t, stranger.CAFile, both)
	for _, b := range []*Source{b1, b3} {
		testsupport.Must(t, b.Reload())
	}
	if client, server := handshake(t, b3.Link(), b1.Link()); client != nil || server != nil {
		t.Errorf("the new authority's broker should be accepted; client: %v, server: %v", client, server)
	}
}
