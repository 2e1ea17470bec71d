// Package listeners owns the sockets on which a broker accepts clients: binding, TLS, the URLs that
// the broker advertises, and how many connections its file descriptors allow.
package listeners

import (
	"cmp"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
)

// Kind identifies a listener. Its value is the name of the listener's flag.
type Kind string

// The kinds of listeners.
const (
	AMQP       Kind = "amqp"
	AMQPS      Kind = "amqps"
	HTTP       Kind = "http"
	HTTPS      Kind = "https"
	Prometheus Kind = "prometheus"
)

// Config holds the addresses of the listeners.
type Config struct {
	// Addresses has an entry for each listener to open.
	Addresses map[Kind]string
	// AdvertiseAMQP and AdvertiseAMQPS are described in broker.Config.
	AdvertiseAMQP, AdvertiseAMQPS string
	// ProxyFrom lists the addresses and networks whose AMQP connections begin with a PROXY header.
	ProxyFrom []string
	// OptionalCertificate lets clients of AMQPS in without a certificate, even if there is a CA for them.
	OptionalCertificate bool
	Logger              *slog.Logger
}

// Set holds a broker's listeners.
type Set struct {
	config       Config
	certificates *certificates.Source
	bound        base.Table[Kind, net.Listener]
	amqp         base.Table[Kind, *suspendable] // the underlying sockets of the AMQP listeners in Set.bound
	proxies      []netip.Prefix
	refusing     bool
}

// Open binds all addresses. AMQPS and HTTPS need certificates. A failure to bind the Prometheus address
// is only logged, since another broker on this machine often holds that address.
func Open(c Config, source *certificates.Source) (*Set, error) {
	proxies, err := ParseProxies(c.ProxyFrom)
	if err != nil {
		return nil, err
	}
	s := &Set{config: c, certificates: source, proxies: proxies}
	for kind, at := range base.InKeyOrder(c.Addresses) {
		if err := s.bind(kind, at); err != nil && kind == Prometheus {
			c.Logger.Warn("can't serve metrics under RabbitMQ's names: set another address, or - to turn them off", "prometheus", at, "err", err)
		} else if err != nil {
			s.Close()
			return nil, fmt.Errorf("%s: %w", kind, err)
		}
	}
	return s, nil
}

func (s *Set) bind(kind Kind, at string) error {
	l, err := net.Listen("tcp", at)
	if err != nil {
		return err
	}
	if kind == AMQP || kind == AMQPS {
		socket := newSuspendable(l)
		s.amqp.Put(kind, socket)
		l = &proxyListener{socket, s.proxies}
	}
	switch {
	case kind == HTTPS:
		l = tls.NewListener(l, s.certificates.Listener(tls.NoClientCert))
	case kind == AMQPS && s.config.OptionalCertificate:
		l = tls.NewListener(l, s.certificates.Listener(tls.VerifyClientCertIfGiven))
	case kind == AMQPS:
		l = tls.NewListener(l, s.certificates.Listener(tls.RequireAndVerifyClientCert))
	}
	s.bound.Put(kind, l)
	return nil
}

// Close closes all listeners.
func (s *Set) Close() {
	for _, l := range s.bound.All() {
		l.Close()
	}
}

// Of returns the existing listeners of the given kinds.
func (s *Set) Of(kinds ...Kind) (found []net.Listener) {
	for _, kind := range kinds {
		if l := s.bound.Get(kind); l != nil {
			found = append(found, l)
		}
	}
	return found
}

// Addr returns a listener's address, or nil if there is no such listener.
func (s *Set) Addr(kind Kind) net.Addr {
	if l := s.bound.Get(kind); l != nil {
		return l.Addr()
	}
	return nil
}

// Ports returns the ports of the listeners for AMQP and HTTP, by the scheme of their URLs.
func (s *Set) Ports() map[string]int {
	ports := map[string]int{}
	for _, kind := range []Kind{AMQP, AMQPS, HTTP, HTTPS} {
		if at, is := s.Addr(kind).(*net.TCPAddr); is {
			ports[string(kind)] = at.Port
		}
	}
	return ports
}

// Attr returns a listener's address for the log, with "-" for none.
func (s *Set) Attr(kind Kind) slog.Attr {
	if at := s.Addr(kind); at != nil {
		return slog.String(string(kind), at.String())
	}
	return slog.String(string(kind), "-")
}

// Describe lists the listeners that are not suspended, for the HTTP API, with RabbitMQ's protocol names.
func (s *Set) Describe(broker string) (all []apitypes.Listener) {
	protocols := map[Kind]string{AMQP: "amqp", AMQPS: "amqp/ssl", HTTP: "http", HTTPS: "https", Prometheus: "http/prometheus"}
	for kind, l := range s.bound.All() {
		if socket := s.amqp.Get(kind); socket == nil || !socket.isSuspended() {
			all = append(all, apitypes.NewListener(broker, protocols[kind], l.Addr()))
		}
	}
	return all
}

// CertificateEnds returns the earliest expiry of the listeners' certificates, or zero without TLS.
func (s *Set) CertificateEnds() (first time.Time) {
	if s.certificates == nil {
		return first
	}
	for _, life := range s.certificates.Lives() {
		if first.IsZero() || life.End.Before(first) {
			first = life.End
		}
	}
	return first
}

// RefuseAMQP closes the AMQP listeners, so that clients try another broker instead of waiting for
// an answer. It must not run concurrently with ResumeAMQP.
func (s *Set) RefuseAMQP() {
	for _, l := range s.Of(AMQP, AMQPS) {
		l.Close()
	}
	s.refusing = true
}

// ResumeAMQP reopens the AMQP listeners if RefuseAMQP has closed them.
func (s *Set) ResumeAMQP() error {
	for _, kind := range []Kind{AMQP, AMQPS} {
		if at := s.Addr(kind); at != nil && s.refusing {
			if err := s.bind(kind, at.String()); err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
		}
	}
	s.refusing = false
	return nil
}

// Advertised returns the URLs at which clients reach the AMQP listeners. backbone is the address at
// which other brokers reach this broker, or "".
func (s *Set) Advertised(backbone string) []string {
	plain, secure := s.config.AdvertiseAMQP, s.config.AdvertiseAMQPS
	if plain != "-" {
		secure = cmp.Or(secure, address.Host(plain), plain)
	}
	return append(s.advertised(AMQP, plain, backbone), s.advertised(AMQPS, secure, backbone)...)
}

// advertised returns at most one URL. It uses the first of these addresses that is not a wildcard:
// the configured address to advertise (HOST or HOST:PORT), the listener's address, or the host of
// the backbone address.
func (s *Set) advertised(kind Kind, wanted, backbone string) []string {
	if s.Addr(kind) == nil || wanted == "-" {
		return nil
	}
	host, port, err := net.SplitHostPort(wanted)
	if err != nil {
		host = strings.Trim(wanted, "[]")
		_, port, _ = net.SplitHostPort(s.Addr(kind).String())
	}
	for _, host := range []string{host, address.Host(s.config.Addresses[kind]), address.Host(backbone)} {
		if at := net.JoinHostPort(host, port); !address.IsWildcard(at) {
			return []string{string(kind) + "://" + at}
		}
	}
	return nil
}
