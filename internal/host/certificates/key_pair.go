package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
)

// KeyPair is like tls.X509KeyPair, but it also decrypts the key, and completes the chain from issuers. It
// skips the issuers that it can't parse, as a pool does. All three texts are in PEM.
func KeyPair(chain, key, issuers []byte, password string) (tls.Certificate, error) {
	certificate, err := tls.X509KeyPair(chain, key)
	if err != nil {
		certificate, err = decryptPair(chain, key, password)
	}
	if err != nil {
		return certificate, err
	}
	own := readable(chain)
	for _, issuer := range withIssuers(own, readable(issuers))[len(own):] {
		certificate.Certificate = append(certificate.Certificate, issuer.Raw)
	}
	return certificate, nil
}

func decryptPair(chain, key []byte, password string) (tls.Certificate, error) {
	signer, err := parseKey("keyfile", string(key), password)
	if err != nil {
		return tls.Certificate{}, err
	}
	plain, err := x509.MarshalPKCS8PrivateKey(signer)
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: plain}))
}

// readable returns those certificates of a PEM text that can be parsed.
func readable(text []byte) (list []*x509.Certificate) {
	for _, block := range blocks(string(text)) {
		if certificate, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, certificate)
		}
	}
	return list
}
