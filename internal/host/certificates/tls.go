package certificates

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Link returns the TLS configuration for both ends of a connection between brokers. Each end
// presents a certificate signed by the CA. The certificate must also name a broker's host, because
// the CA may sign for other services too. Config.Guests relaxes the host check for joining brokers.
func (s *Source) Link() *tls.Config {
	config := s.link(s.verifyPeer)
	if s.config.Guests {
		accepting := s.link(s.verifyAuthority)
		config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { return accepting, nil }
	}
	return config
}

func (s *Source) link(verify func(tls.ConnectionState) error) *tls.Config {
	return &tls.Config{
		MinVersion:             tls.VersionTLS12,
		ClientAuth:             tls.RequireAnyClientCert,
		SessionTicketsDisabled: true,
		GetCertificate:         func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.Certificate(), nil },
		GetClientCertificate:   func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return s.Certificate(), nil },
		// crypto/tls can only verify against a fixed set of authorities, but ours can be reloaded. So
		// VerifyConnection does the verification instead, at both ends.
		InsecureSkipVerify: true,
		VerifyConnection:   verify,
	}
}

func (s *Source) verifyAuthority(c tls.ConnectionState) error {
	if len(c.PeerCertificates) == 0 {
		return errors.New("the other broker presented no certificate")
	}
	return s.current.Load().verify(c.PeerCertificates, time.Now())
}

func (s *Source) verifyPeer(c tls.ConnectionState) error {
	if err := s.verifyAuthority(c); err != nil {
		return err
	}
	leaf, hosts := c.PeerCertificates[0], s.config.Peers
	if s.config.Joined != nil {
		hosts = slices.Concat(hosts, s.config.Joined())
	}
	for _, host := range hosts {
		if leaf.VerifyHostname(host) == nil {
			return nil
		}
	}
	return fmt.Errorf("the other broker's certificate (%s) is for none of the cluster's hosts, %s", leaf.Subject, strings.Join(hosts, ", "))
}

// Certificate returns the current certificate, or an empty one if there is none.
func (s *Source) Certificate() *tls.Certificate {
	if c := s.current.Load().certificate; c != nil {
		return c
	}
	return &tls.Certificate{}
}

// Authorities returns the current authorities from the CA file. nil means the system's authorities.
func (s *Source) Authorities() *x509.CertPool { return s.current.Load().authorities }
