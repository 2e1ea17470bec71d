package certificates

//lint:file-ignore SA1019 x509.ParseRevocationList refuses version 1, which "openssl ca" writes without a crlnumber.

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

// revocationList is a parsed CRL (RFC 5280, section 5).
type revocationList struct {
	signed  *pkix.CertificateList // without its entries
	issuer  string
	serials map[string]bool
	scope   listScope
	// partial is set if the list may lack revoked certificates of its scope, as a delta does.
	partial bool
	signer  atomic.Pointer[x509.Certificate] // saves hashing the list at each handshake
}

// listScope is the extension "issuing distribution point" (RFC 5280, section 5.2.5).
type listScope struct {
	Point struct {
		Names    []asn1.RawValue `asn1:"optional,tag:0"`
		Relative asn1.RawValue   `asn1:"optional,tag:1"`
	} `asn1:"optional,tag:0"`
	OnlyUsers       bool           `asn1:"optional,tag:1"`
	OnlyAuthorities bool           `asn1:"optional,tag:2"`
	OnlyReasons     asn1.BitString `asn1:"optional,tag:3"`
	Indirect        bool           `asn1:"optional,tag:4"`
	OnlyAttributes  bool           `asn1:"optional,tag:5"`
}

const scopeExtension = "2.5.29.28"

// parseLists parses one list in DER, or any number of them in PEM.
func parseLists(data []byte) (lists []*revocationList, _ error) {
	var encoded [][]byte
	for _, block := range blocks(string(data)) {
		if block.Type == "X509 CRL" {
			encoded = append(encoded, block.Bytes)
		}
	}
	if encoded == nil {
		encoded = append(encoded, data)
	}
	for _, der := range encoded {
		signed, err := x509.ParseDERCRL(der)
		if err != nil {
			return nil, errors.New("want a revocation list in PEM or DER")
		}
		lists = append(lists, newList(signed))
	}
	return lists, nil
}

func newList(signed *pkix.CertificateList) *revocationList {
	content := &signed.TBSCertList
	l := &revocationList{signed: signed, issuer: content.Issuer.String(), serials: map[string]bool{}}
	for _, entry := range content.RevokedCertificates {
		l.serials[entry.SerialNumber.String()] = true
	}
	content.RevokedCertificates = nil
	for _, extension := range content.Extensions {
		if extension.Id.String() != scopeExtension {
			l.partial = l.partial || extension.Critical
			continue
		}
		_, err := asn1.Unmarshal(extension.Value, &l.scope)
		if err != nil || l.scope.OnlyReasons.BitLength > 0 || l.scope.OnlyAttributes || l.scope.Point.Relative.Bytes != nil {
			l.partial = true
		}
	}
	return l
}

// isFrom reports whether an authority has signed the list.
func (l *revocationList) isFrom(issuer *x509.Certificate) bool {
	if issuer.Equal(l.signer.Load()) {
		return true
	}
	var name pkix.RDNSequence
	if _, err := asn1.Unmarshal(issuer.RawSubject, &name); err != nil || name.String() != l.issuer {
		return false
	}
	if issuer.CheckCRLSignature(l.signed) != nil {
		return false
	}
	l.signer.Store(issuer)
	return true
}

func (l *revocationList) isExpired(now time.Time) bool {
	end := l.signed.TBSCertList.NextUpdate
	return !end.IsZero() && now.After(end)
}

// covers reports whether the list would name a certificate of its issuer, if that were revoked.
func (l *revocationList) covers(c *x509.Certificate, now time.Time) bool {
	switch {
	case l.partial, l.isExpired(now):
		return false
	case l.scope.OnlyUsers && c.IsCA, l.scope.OnlyAuthorities && !c.IsCA:
		return false
	}
	return len(l.scope.Point.Names) == 0 || slices.ContainsFunc(l.scope.Point.Names, func(name asn1.RawValue) bool {
		return slices.Contains(c.CRLDistributionPoints, string(name.Bytes))
	})
}
