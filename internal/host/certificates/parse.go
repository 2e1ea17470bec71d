package certificates

import (
	"bytes"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/text/savedtext"
)

// contents holds the raw text of the files.
type contents struct{ cert, key, ca, issuers string }

// pair holds the parsed files: a certificate with its key, and the authorities. The certificate or
// the authorities may be missing.
type pair struct {
	text        contents
	certificate *tls.Certificate
	chain       []*x509.Certificate // the certificate, then its issuers
	authorities *x509.CertPool
	roots       []*x509.Certificate // the same certificates as in the pool above, as a list
}

// maxFile is the maximum size of a file in bytes. A system's whole CA bundle takes 250 KB.
const maxFile = 4 << 20

// Validity is the validity period of a file's certificates.
type Validity struct {
	File       string
	Start, End time.Time
}

// wrap prefixes err with the purpose of the files (Config.Use).
func (c Config) wrap(err error) error { return fmt.Errorf("tls for %s: %w", c.Use, err) }

func read(f Files) (contents, error) {
	var text contents
	for _, file := range []struct {
		path string
		to   *string
	}{{f.Cert, &text.cert}, {f.Key, &text.key}, {f.CA, &text.ca}, {f.Issuers, &text.issuers}} {
		if file.path == "" {
			continue
		}
		b, err := savedtext.ReadFile(file.path, maxFile)
		if err != nil {
			return contents{}, setting.AboutFile(file.path, err)
		}
		*file.to = string(b)
	}
	return text, nil
}

func (c Config) parse(text contents) (*pair, error) {
	p := &pair{text: text}
	if c.Files.CA != "" {
		var err error
		if p.roots, err = parseCertificates(c.Files.CA, text.ca); err != nil {
			return nil, setting.AboutFile(c.Files.CA, err)
		}
		p.authorities = x509.NewCertPool()
		for _, root := range p.roots {
			p.authorities.AddCert(root)
		}
	}
	if c.Files.Cert == "" {
		return p, nil
	}
	chain, err := parseCertificates(c.Files.Cert, text.cert)
	if err != nil {
		return nil, setting.AboutFile(c.Files.Cert, err)
	}
	key, err := parseKey(c.Files.Key, text.key, c.Files.Password)
	if err != nil {
		return nil, setting.AboutFile(c.Files.Key, err)
	}
	if p.chain = inOrder(chain, key); p.chain == nil {
		return nil, setting.AboutFile(c.Files.Key, fmt.Errorf("%s is not the key of the certificate in %s", c.Files.Key, c.Files.Cert))
	}
	if c.Files.Issuers != "" {
		issuers, err := parseCertificates(c.Files.Issuers, text.issuers)
		if err != nil {
			return nil, setting.AboutFile(c.Files.Issuers, err)
		}
		p.chain = withIssuers(p.chain, issuers)
	}
	p.certificate = &tls.Certificate{PrivateKey: key, Leaf: p.chain[0]}
	for _, certificate := range p.chain {
		p.certificate.Certificate = append(p.certificate.Certificate, certificate.Raw)
	}
	if len(c.Peers) > 0 {
		return p, setting.AboutFile(c.Files.Cert, c.checkOwn(p))
	}
	return p, nil
}

// checkOwn verifies this broker's certificate in the same way as the other brokers will, but ignores
// the certificate's validity period.
func (c Config) checkOwn(p *pair) error {
	leaf := p.leaf()
	within := time.Now()
	if within.After(leaf.NotAfter) {
		within = leaf.NotAfter
	} else if within.Before(leaf.NotBefore) {
		within = leaf.NotBefore
	}
	if err := p.verify(p.chain, within); err != nil {
		return fmt.Errorf("certificate %s with the authorities in %s: %w", c.Files.Cert, c.Files.CA, err)
	}
	if err := leaf.VerifyHostname(c.Self); c.Self != "" && err != nil {
		return fmt.Errorf("certificate %s is not for this broker's host: %w", c.Files.Cert, err)
	}
	return nil
}

// verify checks that the first certificate of chain leads to one of the authorities. The other
// certificates serve as intermediates.
func (p *pair) verify(chain []*x509.Certificate, now time.Time) error {
	others := x509.NewCertPool()
	for _, certificate := range chain[1:] {
		others.AddCert(certificate)
	}
	// Accept either key usage. Each broker uses one certificate for both ends of a link, but many
	// authorities issue certificates for server use only.
	_, err := chain[0].Verify(x509.VerifyOptions{
		Roots: p.authorities, Intermediates: others, CurrentTime: now,
		KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	})
	return err
}

func (p *pair) leaf() *x509.Certificate {
	if p.certificate == nil {
		return nil
	}
	return p.certificate.Leaf
}

// validities returns two validity periods: one for the certificate, and one for the authority that
// expires last. The other authorities are left out, because the CA file may also hold outdated ones.
func (p *pair) validities(f Files) []Validity {
	var list []Validity
	if leaf := p.leaf(); leaf != nil {
		list = append(list, Validity{f.Cert, leaf.NotBefore, leaf.NotAfter})
	}
	var longest Validity
	for _, root := range p.roots {
		if root.NotAfter.After(longest.End) {
			longest = Validity{f.CA, root.NotBefore, root.NotAfter}
		}
	}
	if longest.File != "" {
		list = append(list, longest)
	}
	return list
}

// blocks returns the PEM blocks of a file.
func blocks(text string) (list []*pem.Block) {
	rest := []byte(text)
	for {
		var block *pem.Block
		if block, rest = pem.Decode(rest); block == nil {
			return list
		}
		list = append(list, block)
	}
}

func parseCertificates(path, text string) ([]*x509.Certificate, error) {
	var list []*x509.Certificate
	other := ""
	for _, block := range blocks(text) {
		if block.Type != "CERTIFICATE" {
			other = block.Type
			continue
		}
		certificate, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		list = append(list, certificate)
	}
	switch {
	case len(list) > 0:
		return list, nil
	case other != "":
		return nil, fmt.Errorf("%s has no certificate, but a %s", path, strings.ToLower(other))
	}
	return nil, fmt.Errorf("%s has no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----", path)
}

// ReadAuthorities reads a PEM file of authorities once, for callers that don't need reloading.
func ReadAuthorities(path string) (*x509.CertPool, error) {
	text, err := read(Files{CA: path})
	if err != nil {
		return nil, err
	}
	list, err := parseCertificates(path, text.ca)
	if err != nil {
		return nil, err
	}
	pool := x509.NewCertPool()
	for _, authority := range list {
		pool.AddCert(authority)
	}
	return pool, nil
}

func parseKey(path, text, password string) (crypto.Signer, error) {
	other := ""
	for _, block := range blocks(text) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			other = block.Type
			continue
		}
		if isEncrypted(block) {
			return parseEncrypted(path, block, password)
		}
		key, err := parsePrivate(block)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", path, err)
		}
		return key, nil
	}
	if other != "" {
		return nil, fmt.Errorf("%s has no private key, but a %s", path, strings.ToLower(other))
	}
	return nil, fmt.Errorf("%s has no private key in PEM, which begins with -----BEGIN PRIVATE KEY-----", path)
}

func parsePrivate(block *pem.Block) (crypto.Signer, error) {
	switch block.Type {
	case "RSA PRIVATE KEY":
		return x509.ParsePKCS1PrivateKey(block.Bytes)
	case "EC PRIVATE KEY":
		return x509.ParseECPrivateKey(block.Bytes)
	}
	key, err := x509.ParsePKCS8PrivateKey(block.Bytes)
	if err != nil {
		return nil, err
	}
	return asSigner(key)
}

func asSigner(key any) (crypto.Signer, error) {
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, fmt.Errorf("a key of the kind %T can't sign", key)
	}
	return signer, nil
}

// inOrder sorts certificates as TLS sends them: the key's certificate, then its issuer, and so on.
// Certificates outside that chain are kept and come last, because a cross-signed issuer has two
// certificates, and both are useful. inOrder returns nil if no certificate matches the key.
func inOrder(list []*x509.Certificate, key crypto.Signer) []*x509.Certificate {
	public, ok := key.Public().(interface{ Equal(crypto.PublicKey) bool })
	if !ok {
		return nil
	}
	var chain []*x509.Certificate
	for _, certificate := range list {
		if public.Equal(certificate.PublicKey) {
			chain = append(chain, certificate)
			break
		}
	}
	for len(chain) > 0 && len(chain) < len(list) {
		last := chain[len(chain)-1]
		if bytes.Equal(last.RawIssuer, last.RawSubject) {
			break
		}
		at := slices.IndexFunc(list, func(c *x509.Certificate) bool {
			return bytes.Equal(c.RawSubject, last.RawIssuer) && !slices.Contains(chain, c)
		})
		if at < 0 {
			break
		}
		chain = append(chain, list[at])
	}
	for _, certificate := range list {
		if len(chain) > 0 && !slices.Contains(chain, certificate) {
			chain = append(chain, certificate)
		}
	}
	return chain
}
