package testlogin

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"maps"
	"math/big"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// WebKey returns the issuer's public key as a provider publishes it, with further fields.
func (i *Issuer) WebKey(more Claims) (fields Claims) {
	text, err := i.Key.Public().MarshalJSON()
	testsupport.Must(i.t, err)
	testsupport.Must(i.t, json.Unmarshal(text, &fields))
	maps.Copy(fields, more)
	return fields
}

// NegativeCertificate returns a certificate for the issuer's key, in DER, whose serial number is negative.
// crypto/x509 writes no such number, so it is changed afterwards, and the signature is wrong.
func (i *Issuer) NegativeCertificate() []byte {
	template := &x509.Certificate{SerialNumber: new(big.Int).SetBytes([]byte("serial"))}
	der, err := x509.CreateCertificate(rand.Reader, template, template, i.Key.Public().Key, i.Key.Key)
	testsupport.Must(i.t, err)
	return bytes.Replace(der, []byte("serial"), []byte("\xf3erial"), 1)
}
