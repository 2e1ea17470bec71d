package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"log/slog"
)

// CheckServer applies MaxChain and Revocation to the verified chains of a server. caFile has verified them;
// it is "" for the system's authorities. Each call reads or downloads the lists anew.
func (p Policy) CheckServer(verified [][]*x509.Certificate, caFile string) error {
	var trusted pair
	if caFile != "" {
		text, err := read(Files{CA: caFile})
		if err != nil {
			return err
		}
		if trusted.roots, err = parseCertificates(caFile, text.ca); err != nil {
			return err
		}
	}
	lists, err := openRevocations(p.Revocation, slog.New(slog.DiscardHandler)) // The error tells of a missing list.
	if err != nil {
		return err
	}
	_, err = p.verify(tls.ConnectionState{VerifiedChains: verified}, &trusted, lists)
	return err
}
