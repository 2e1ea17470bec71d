package login

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/loginconf"
)

// clientTLS returns the configuration with which the broker connects to a backend.
func clientTLS(t loginconf.TLS) (c *tls.Config, err error) {
	c = &tls.Config{MinVersion: tls.VersionTLS12, ServerName: t.ServerName, InsecureSkipVerify: t.Unverified || t.AnyName}
	if t.Only13 {
		c.MinVersion = tls.VersionTLS13
	}
	if !t.Unverified {
		c.VerifyConnection = func(state tls.ConnectionState) error { return verifyServer(t, c.RootCAs, state) }
	}
	if t.CAFile != "" {
		if c.RootCAs, err = certificates.ReadAuthorities(t.CAFile); err != nil {
			return c, fmt.Errorf("logins: %s.cacertfile: %w", t.Prefix, err)
		}
	}
	if t.CertFile != "" {
		own, err := certificates.Open(certificates.Config{
			Use: t.Prefix, Files: certificates.Files{Cert: t.CertFile, Key: cmp.Or(t.KeyFile, t.CertFile)}, Logger: slog.New(slog.DiscardHandler),
		})
		if err != nil {
			return c, fmt.Errorf("logins: %s.certfile: %w", t.Prefix, err)
		}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			_ = own.Reload() // A renewed file that is invalid leaves the old certificate in use.
			return own.Certificate(), nil
		}
	}
	return c, nil
}

// verifyServer checks the length of the server's chain. If any name will do, it also verifies the chain,
// because crypto/tls can't do that without a name.
func verifyServer(t loginconf.TLS, roots *x509.CertPool, state tls.ConnectionState) (err error) {
	chains := state.VerifiedChains
	if t.AnyName {
		options := x509.VerifyOptions{Roots: roots, Intermediates: x509.NewCertPool()}
		for _, issuer := range state.PeerCertificates[1:] {
			options.Intermediates.AddCert(issuer)
		}
		if chains, err = state.PeerCertificates[0].Verify(options); err != nil {
			return err
		}
	}
	for _, chain := range chains {
		if len(chain)-2 <= t.Depth { // The server's own certificate and the root don't count.
			return nil
		}
	}
	return fmt.Errorf("the server's chain has more than %d intermediate certificates: raise %s.depth", t.Depth, t.Prefix)
}
