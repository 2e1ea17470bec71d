// Package testcert makes certificates for tests, for servers and clients on
// 127.0.0.1.
package testcert

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"math/big"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"
)

// Authority signs a test's certificates. The certificates are valid for an hour, and their files
// are deleted after the test.
type Authority struct {
	CAFile  string // the path of the authority's own certificate, in PEM format
	ListURL string // if set, new certificates name it as the place of their revocation list

	t      testing.TB
	dir    string
	cert   *x509.Certificate
	key    *ecdsa.PrivateKey
	serial int64 // the last serial number issued
}

// Certificate is a certificate and its key, both as PEM files and as a value for crypto/tls.
type Certificate struct {
	CertFile, KeyFile string
	TLS               tls.Certificate

	key *ecdsa.PrivateKey
}

// NewAuthority creates a new self-signed authority.
func NewAuthority(t testing.TB) *Authority {
	t.Helper()
	a := &Authority{t: t, dir: t.TempDir()}
	ca := a.issue("ca", &x509.Certificate{IsCA: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign})
	a.CAFile = ca.CertFile
	return a
}

// Issue creates one certificate that both servers and clients can use, with the given common name.
// It fails the test on error.
func (a *Authority) Issue(name string) Certificate {
	a.t.Helper()
	return a.IssueUntil(name, time.Now().Add(time.Hour))
}

// IssueUntil is like Issue, but the certificate is valid for the two hours before the given time.
func (a *Authority) IssueUntil(name string, end time.Time) Certificate {
	a.t.Helper()
	return a.issue(name, &x509.Certificate{
		NotBefore: end.Add(-2 * time.Hour), NotAfter: end,
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
}

// IssueForHost creates a server certificate that is valid for the given DNS name, but not for
// 127.0.0.1.
func (a *Authority) IssueForHost(host string) Certificate {
	a.t.Helper()
	return a.issue(host, &x509.Certificate{
		DNSNames: []string{host}, KeyUsage: x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	})
}

// Roots returns a pool that trusts only this authority.
func (a *Authority) Roots() *x509.CertPool {
	roots := x509.NewCertPool()
	roots.AddCert(a.cert)
	return roots
}

// issue completes a template and signs it. The first certificate is self-signed.
func (a *Authority) issue(name string, template *x509.Certificate) Certificate {
	a.t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		a.t.Fatal(err)
	}
	a.serial++
	template.SerialNumber, template.Subject = big.NewInt(a.serial), pkix.Name{CommonName: name}
	if template.NotAfter.IsZero() {
		template.NotBefore, template.NotAfter = time.Now().Add(-time.Hour), time.Now().Add(time.Hour)
	}
	if a.ListURL != "" {
		template.CRLDistributionPoints = []string{a.ListURL}
	}
	template.BasicConstraintsValid = true
	if a.cert == nil {
		a.cert, a.key = template, key
	}
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &key.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	leaf, err := x509.ParseCertificate(der)
	if err != nil {
		a.t.Fatal(err)
	}
	if a.cert == template {
		a.cert = leaf
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		a.t.Fatal(err)
	}
	return Certificate{
		CertFile: a.write(name+".pem", "CERTIFICATE", der), KeyFile: a.write(name+".key", "PRIVATE KEY", private),
		TLS: tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key, Leaf: leaf}, key: key,
	}
}

func (a *Authority) write(name, kind string, der []byte) string {
	a.t.Helper()
	path := filepath.Join(a.dir, name)
	if err := os.WriteFile(path, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		a.t.Fatal(err)
	}
	return path
}
