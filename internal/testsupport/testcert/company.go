package testcert

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"math/big"
	"os"
	"path/filepath"
	"time"

	"github.com/youmark/pkcs8"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// Intermediate creates an authority below a. Its CAFile holds the whole chain up to the root.
func (a *Authority) Intermediate(name string) *Authority {
	a.t.Helper()
	own := a.issue(name, &x509.Certificate{IsCA: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign})
	below := &Authority{t: a.t, dir: a.t.TempDir(), cert: own.TLS.Leaf, key: own.key}
	below.CAFile = filepath.Join(below.dir, "chain.pem")
	chain, err := os.ReadFile(a.CAFile)
	testsupport.Must(a.t, err)
	chain = append(chain, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: below.cert.Raw})...)
	testsupport.Must(a.t, os.WriteFile(below.CAFile, chain, 0o600))
	return below
}

// Own returns the authority's own certificate.
func (a *Authority) Own() *x509.Certificate { return a.cert }

// Revoke returns a revocation list in DER. The template may set its NextUpdate and its ExtraExtensions.
func (a *Authority) Revoke(template x509.RevocationList, revoked ...*x509.Certificate) []byte {
	a.t.Helper()
	template.Number, template.ThisUpdate = big.NewInt(1), time.Now().Add(-time.Hour)
	if template.NextUpdate.IsZero() {
		template.NextUpdate = time.Now().Add(time.Hour)
	}
	for _, c := range revoked {
		entry := x509.RevocationListEntry{SerialNumber: c.SerialNumber, RevocationTime: template.ThisUpdate}
		template.RevokedCertificateEntries = append(template.RevokedCertificateEntries, entry)
	}
	der, err := x509.CreateRevocationList(rand.Reader, &template, a.cert, a.key)
	testsupport.Must(a.t, err)
	return der
}

// Encrypt writes a certificate's key with a password in both formats, and returns the paths.
func (a *Authority) Encrypt(c Certificate, password string) (pkcs8File, legacyFile string) {
	a.t.Helper()
	der, err := pkcs8.MarshalPrivateKey(c.key, []byte(password), nil)
	testsupport.Must(a.t, err)
	pkcs8File = a.write(filepath.Base(c.KeyFile)+".pkcs8", "ENCRYPTED PRIVATE KEY", der)

	der, err = x509.MarshalECPrivateKey(c.key)
	testsupport.Must(a.t, err)
	//lint:ignore SA1019 The broker must read this old format.
	block, err := x509.EncryptPEMBlock(rand.Reader, "EC PRIVATE KEY", der, []byte(password), x509.PEMCipherAES128)
	testsupport.Must(a.t, err)
	legacyFile = c.KeyFile + ".legacy"
	testsupport.Must(a.t, os.WriteFile(legacyFile, pem.EncodeToMemory(block), 0o600))
	return pkcs8File, legacyFile
}
