// Package listeners owns the sockets on which a broker accepts clients: binding, TLS, the URLs that
// the broker advertises, and how many connections its file descriptors allow.
package listeners

import (
	"cmp"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/address"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/base/setting"
	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/host/network"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
	"github.com/mirrormq/mirrormq/internal/model/tlsconf"
)

// Kind identifies a row of protocolconf.Listeners by its Flag.
type Kind string

// The kinds that code asks for by name.
const (
	AMQP       Kind = "amqp"
	AMQPS      Kind = "amqps"
	HTTP       Kind = "http"
	HTTPS      Kind = "https"
	Prometheus Kind = "prometheus"
	Stream     Kind = "stream"
	Streams    Kind = "streams"
)

// row returns the kind's row. It panics if there is none.
func (k Kind) row() protocolconf.Listener {
	return protocolconf.ListenersWhere(func(l protocolconf.Listener) bool { return l.Flag == string(k) })[0]
}

// Config holds the addresses of the listeners.
type Config struct {
	// Addresses has an entry for each kind to open: one address, or several with commas between them.
	Addresses map[Kind]string
	// AdvertiseAMQP and AdvertiseAMQPS are described in broker.Config.
	AdvertiseAMQP, AdvertiseAMQPS string
	// ProxyFrom lists the addresses and networks whose connections begin with a PROXY header. Protocols
	// says for which listeners that holds.
	ProxyFrom []string
	Protocols protocolconf.Config
	TLS       tlsconf.Config
	Network   network.Network
	Logger    *slog.Logger
}

// endpoint is one configured address.
type endpoint struct {
	kind    Kind
	address string
}

// endpoints returns all addresses, sorted by their kind.
func (c Config) endpoints() (all []endpoint) {
	for kind, list := range base.InKeyOrder(c.Addresses) {
		for _, at := range protocolconf.Addresses(list) {
			all = append(all, endpoint{kind, at})
		}
	}
	return all
}

// Check returns the problems of c.
func (c Config) Check() error {
	_, err := parseProxies(c.ProxyFrom)
	errs := []error{setting.AboutFlag("proxy-from", err)}
	refuse := func(flag, format string, args ...any) { errs = append(errs, setting.Errorf(flag, format, args...)) }
	for _, e := range c.endpoints() {
		kind, at, row := e.kind, e.address, e.kind.row()
		if err := address.CheckListening(at); err != nil {
			refuse(string(kind), "%s address %q: %w", kind, at, err)
		}
		if row.Proxy == protocolconf.ProxyByKey && c.Protocols.IsProxied(row) && len(c.ProxyFrom) == 0 {
			refuse(string(kind), "%s: proxy_protocol needs the proxies' addresses in proxy-from", kind)
		}
	}
	for flag, at := range base.InKeyOrder(map[string]string{"advertise-amqp": c.AdvertiseAMQP, "advertise-amqps": c.AdvertiseAMQPS}) {
		if err := address.CheckAdvertised(at); err != nil {
			refuse(flag, "%s %q: %w", flag, at, err)
		}
	}
	return errors.Join(append(errs, c.checkTLS())...)
}

// Set holds a broker's listeners.
type Set struct {
	config       Config // as at the start; Change leaves it alone
	certificates atomic.Pointer[Certificates]
	bound        base.Table[int, listener] // in the order of binding
	proxies      []netip.Prefix
	refusing     atomic.Bool
}

// listener is a bound endpoint.
type listener struct {
	net.Listener
	endpoint
	socket *suspendable // lies below Listener; nil unless the listener carries messages
}

// Open binds all addresses. Those with TLS need certificates. A failure to bind the Prometheus address
// is only logged, since another broker on this machine often holds that address.
func Open(c Config, secure Certificates) (*Set, error) {
	proxies, err := parseProxies(c.ProxyFrom)
	if err != nil {
		return nil, err
	}
	s := &Set{config: c, proxies: proxies}
	s.certificates.Store(&secure)
	for i, e := range c.endpoints() {
		kind, at := e.kind, e.address
		if err := s.bind(i, e, at); err != nil && kind == Prometheus {
			c.Logger.Warn("can't serve metrics under RabbitMQ's names: set another address, or - to turn them off", "prometheus", at, "err", err)
		} else if err != nil {
			s.Close()
			return nil, setting.Errorf(string(kind), "%s: %w", kind, err)
		}
	}
	return s, nil
}

func (s *Set) bind(position int, e endpoint, at string) error {
	l, err := s.config.Network.Listen(at)
	if err != nil {
		return err
	}
	row := e.kind.row()
	var socket *suspendable
	if row.CarriesMessages() {
		socket = newSuspendable(s.config.Network, l)
		l = socket
	}
	if s.config.Protocols.IsProxied(row) {
		l = &proxyListener{l, s.proxies}
	}
	if row.TLS {
		l = tls.NewListener(slots.Listener{Listener: certificates.Revocable{Listener: l}}, s.certificates.Load().configs[e])
	}
	s.bound.Put(position, listener{l, e, socket})
	return nil
}

// Protocols returns Config.Protocols.
func (s *Set) Protocols() protocolconf.Config { return s.config.Protocols }

// Close closes all listeners.
func (s *Set) Close() {
	for _, l := range s.bound.All() {
		l.Close()
	}
}

// Of returns the existing listeners of the given kinds.
func (s *Set) Of(kinds ...Kind) (found []net.Listener) {
	for _, l := range s.bound.All() {
		if slices.Contains(kinds, l.kind) {
			found = append(found, l.Listener)
		}
	}
	return found
}

// Addr returns the first address of a kind, or nil if there is no such listener.
func (s *Set) Addr(kind Kind) net.Addr {
	if l, listens := s.first(kind); listens {
		return l.Addr()
	}
	return nil
}

func (s *Set) first(kind Kind) (_ listener, found bool) {
	for _, l := range s.bound.All() {
		if l.kind == kind {
			return l, true
		}
	}
	return listener{}, false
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

// Attr returns the listeners' addresses for the log, except that of the metrics. Those of AMQP and HTTP are
// always there, with "-" for none.
func (s *Set) Attr() slog.Attr {
	var all []slog.Attr
	for _, row := range protocolconf.Listeners {
		var at []string
		for _, l := range s.Of(Kind(row.Flag)) {
			at = append(at, l.Addr().String())
		}
		switch {
		case row.Protocol == protocolconf.ProtocolMetrics:
		case at != nil:
			all = append(all, slog.String(row.Flag, strings.Join(at, ",")))
		case row.IsCore():
			all = append(all, slog.String(row.Flag, "-"))
		}
	}
	return slog.GroupAttrs("", all...)
}

// Describe lists the listeners that are open, for the HTTP API, with RabbitMQ's protocol names.
func (s *Set) Describe(broker string) (all []apitypes.Listener) {
	for _, l := range s.bound.All() {
		if l.socket == nil || (!s.refusing.Load() && !l.socket.isSuspended()) {
			all = append(all, apitypes.NewListener(broker, l.kind.row().Name, l.Addr()))
		}
	}
	return all
}

// CertificateSources returns the certificates of the listeners. The caller must not change the slice.
func (s *Set) CertificateSources() []*certificates.Source { return s.certificates.Load().Sources }

// CertificateEnds returns the earliest expiry of the listeners' certificates, or zero without TLS.
func (s *Set) CertificateEnds() (first time.Time) {
	for _, source := range s.CertificateSources() {
		for _, life := range source.Lives() {
			if first.IsZero() || life.End.Before(first) {
				first = life.End
			}
		}
	}
	return first
}

// Refuse closes the listeners for messages, so that clients try another broker instead of waiting for
// an answer. It must not run concurrently with Resume.
func (s *Set) Refuse() {
	for _, l := range s.bound.All() {
		if l.socket != nil {
			l.Close()
		}
	}
	s.refusing.Store(true)
}

// Resume reopens the listeners if Refuse has closed them.
func (s *Set) Resume() error {
	for i, l := range s.bound.All() {
		if s.refusing.Load() && l.socket != nil {
			if err := s.bind(i, l.endpoint, l.Addr().String()); err != nil {
				return setting.Errorf(string(l.kind), "%s: %w", l.kind, err)
			}
		}
	}
	s.refusing.Store(false)
	return nil
}

// Advertised returns the URLs at which clients reach the listeners for AMQP and for the stream protocol.
// backbone is the address at which other brokers reach this broker, or "".
func (s *Set) Advertised(backbone string) []string {
	plain, secure := s.config.AdvertiseAMQP, s.config.AdvertiseAMQPS
	if plain != "-" {
		secure = cmp.Or(secure, address.Host(plain), plain)
	}
	stream := s.config.Protocols.Stream
	return slices.Concat(s.advertised(AMQP, plain, backbone), s.advertised(AMQPS, secure, backbone),
		s.advertisedStream(Stream, stream.Host, stream.Port, backbone),
		s.advertisedStream(Streams, cmp.Or(stream.TLSHost, stream.Host), stream.TLSPort, backbone))
}

// advertisedStream is like advertised. The clients of the stream protocol can't work without an address, so
// the last resort is the machine's name, as in RabbitMQ.
func (s *Set) advertisedStream(kind Kind, host string, port uint32, backbone string) []string {
	at, listens := s.Addr(kind).(*net.TCPAddr)
	if !listens {
		return nil
	}
	if address.IsWildcard(backbone) {
		name, _ := os.Hostname()
		backbone = net.JoinHostPort(cmp.Or(name, "localhost"), "0")
	}
	return s.advertised(kind, net.JoinHostPort(host, strconv.Itoa(cmp.Or(int(port), at.Port))), backbone)
}

// advertised returns at most one URL. It uses the first of these addresses that is not a wildcard:
// the configured address to advertise (HOST or HOST:PORT), the listener's address, or the host of
// the backbone address.
func (s *Set) advertised(kind Kind, wanted, backbone string) []string {
	first, listens := s.first(kind)
	if !listens || wanted == "-" {
		return nil
	}
	host, port, err := net.SplitHostPort(wanted)
	if err != nil {
		host = strings.Trim(wanted, "[]")
		_, port, _ = net.SplitHostPort(first.Addr().String())
	}
	for _, host := range []string{host, address.Host(first.address), address.Host(backbone)} {
		if at := net.JoinHostPort(host, port); !address.IsWildcard(at) {
			return []string{string(kind) + "://" + at}
		}
	}
	return nil
}
