package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
)

// Policy says which handshakes a listener accepts. The zero value accepts TLS 1.2 and 1.3 with Go's
// defaults, and asks for no certificate.
type Policy struct {
	// Clients says whether clients must or may present a certificate that Files.CA has signed.
	Clients tls.ClientAuthType
	// MaxChain bounds a client's chain, which includes its own certificate and the root. 0 means no bound.
	MaxChain   int
	Revocation Revocation

	// Version is the only version to accept, or 0 for both.
	Version uint16
	// Ciphers has the suites of both versions. Go chooses among those of TLS 1.3 by itself, so a handshake
	// fails if that choice is not listed.
	Ciphers      []uint16
	Curves       []tls.CurveID
	NoResumption bool
}

// Listener returns the TLS configuration for a server. It fails if no handshake could succeed.
func (s *Source) Listener(policy Policy) (*tls.Config, error) {
	if leaf := s.current.Load().leaf(); !policy.hasCipherFor(leaf) {
		return nil, s.config.wrap(fmt.Errorf("no listed cipher works with the %v key of %s: add one that does",
			leaf.PublicKeyAlgorithm, s.config.Files.Cert))
	}
	lists, err := openRevocations(policy.Revocation, s.config.Logger)
	if err != nil {
		return nil, s.config.wrap(err)
	}
	s.followLists(lists)
	var mu sync.Mutex
	var made *tls.Config
	var from *pair
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			mu.Lock()
			defer mu.Unlock()
			if p := s.current.Load(); p != from {
				from, made = p, policy.configFor(p, lists)
			}
			if policy.Revocation.Check == CheckNone {
				return made, nil
			}
			return policy.watching(hello.Conn, from, lists), nil
		},
	}, nil
}

func (p Policy) hasCipherFor(leaf *x509.Certificate) bool {
	if p.Ciphers == nil || p.Version != tls.VersionTLS12 {
		return true
	}
	return slices.ContainsFunc(p.Ciphers, func(id uint16) bool {
		return strings.Contains(tls.CipherSuiteName(id), "_RSA_") == (leaf.PublicKeyAlgorithm == x509.RSA)
	})
}

func (p Policy) configFor(files *pair, lists *revocations) *tls.Config {
	config := &tls.Config{
		Certificates: []tls.Certificate{*files.certificate},
		MinVersion:   max(p.Version, tls.VersionTLS12), MaxVersion: p.Version,
		CipherSuites: p.Ciphers, CurvePreferences: p.Curves, SessionTicketsDisabled: p.NoResumption,
		// Unlike VerifyPeerCertificate, this also runs when a client resumes a session.
		VerifyConnection: func(c tls.ConnectionState) error {
			_, err := p.verify(c, files, lists)
			return err
		},
	}
	if files.authorities != nil {
		config.ClientAuth, config.ClientCAs = p.Clients, files.authorities
	}
	return config
}

// watching returns the configuration for one handshake, after which a revocation closes the socket.
func (p Policy) watching(conn net.Conn, files *pair, lists *revocations) *tls.Config {
	config := p.configFor(files, lists)
	config.VerifyConnection = func(c tls.ConnectionState) error {
		chain, err := p.verify(c, files, lists)
		if chain != nil {
			lists.watch(conn, chain)
		}
		return err
	}
	return config
}

// verify checks the parts of the policy that crypto/tls has no field for. It returns the chain that has passed, if it
// has checked any.
func (p Policy) verify(c tls.ConnectionState, files *pair, lists *revocations) (_ []*x509.Certificate, err error) {
	if p.Ciphers != nil && !slices.Contains(p.Ciphers, c.CipherSuite) {
		return nil, fmt.Errorf("the handshake chose %s: add it to the ciphers", tls.CipherSuiteName(c.CipherSuite))
	}
	if p.MaxChain == 0 && p.Revocation.Check == CheckNone {
		return nil, nil
	}
	for _, verified := range c.VerifiedChains {
		// Go ends a chain at any certificate of the CA file, but the intermediates there count too.
		chain := withIssuers(verified, files.roots)
		if p.MaxChain > 0 && len(chain) > p.MaxChain {
			err = fmt.Errorf("the certificate of %s needs a depth of %d, but the limit is %d", chain[0].Subject, len(chain)-2, p.MaxChain-2)
			continue
		}
		if err = lists.checkChain(chain); err == nil {
			return chain, nil
		}
	}
	return nil, err
}
