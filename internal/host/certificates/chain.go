package certificates

import (
	"bytes"
	"crypto/x509"
	"slices"
	"time"
)

// withIssuers returns a copy of a chain that continues towards its root, as far as the candidates allow.
func withIssuers(chain, candidates []*x509.Certificate) []*x509.Certificate {
	chain = slices.Clone(chain)
	for {
		issuer := issuerOf(chain[len(chain)-1], candidates)
		if issuer == nil || slices.ContainsFunc(chain, issuer.Equal) {
			return chain
		}
		chain = append(chain, issuer)
	}
}

// issuerOf returns the candidate that has signed a certificate, or nil for a root or an unknown issuer. It
// prefers one that is valid now, because a file may hold an authority's old certificate beside the renewed one.
func issuerOf(c *x509.Certificate, candidates []*x509.Certificate) (found *x509.Certificate) {
	if bytes.Equal(c.RawIssuer, c.RawSubject) {
		return nil
	}
	now := time.Now()
	for _, issuer := range candidates {
		if !bytes.Equal(issuer.RawSubject, c.RawIssuer) || issuer.CheckSignature(c.SignatureAlgorithm, c.RawTBSCertificate, c.Signature) != nil {
			continue
		}
		found = issuer
		if now.After(issuer.NotBefore) && now.Before(issuer.NotAfter) {
			break
		}
	}
	return found
}
