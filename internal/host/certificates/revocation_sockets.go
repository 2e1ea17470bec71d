package certificates

import (
	"crypto/x509"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
)

// A client may stay connected for months. So a listener remembers the chain of each open socket, and closes the socket
// once a list names one of its certificates. A list that is missing or has expired closes nothing: an outage of the
// authority's site must not disconnect all clients.

// Revocable accepts sockets that a revocation can close. It lies below a listener of TLS.
type Revocable struct{ net.Listener }

// Accept implements net.Listener.
func (l Revocable) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &socket{Conn: conn}, nil
}

type socket struct {
	net.Conn
	isClosed atomic.Bool
}

func (s *socket) Close() error {
	s.isClosed.Store(true)
	return s.Conn.Close()
}

// NetConn returns the socket below, as the method of tls.Conn does.
func (s *socket) NetConn() net.Conn { return s.Conn }

// watch remembers the chain that has admitted a client, if Revocable has accepted the client's socket.
func (r *revocations) watch(conn net.Conn, chain []*x509.Certificate) {
	switch c := conn.(type) {
	case *socket:
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.sockets[c] = r.checked(chain)
	case interface{ NetConn() net.Conn }:
		r.watch(c.NetConn(), chain)
	}
}

// openSockets forgets the closed sockets, and returns the others with their chains.
func (r *revocations) openSockets() map[*socket][]*x509.Certificate {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.mu.sockets, func(s *socket, _ []*x509.Certificate) bool { return s.isClosed.Load() })
	return maps.Clone(r.mu.sockets)
}

// closeRevoked closes the sockets whose chains have a revoked certificate. It waits for no download, but keeps the
// downloads going that these chains need. It costs a lookup for each certificate and list.
func (r *revocations) closeRevoked() {
	open := r.openSockets()
	if len(open) == 0 {
		return
	}
	stored := r.stored()
	byPoints := map[string][]*revocationList{} // An authority's certificates share their distribution points.
	for s, chain := range open {
		for i, issuer := range chain[1:] {
			c := chain[i]
			points := strings.Join(c.CRLDistributionPoints, " ")
			lists, isKnown := byPoints[points]
			if !isKnown {
				lists = slices.Concat(stored, r.published(c, issuer, true))
				byPoints[points] = lists
			}
			if isRevoked(c, issuer, lists) {
				r.logger.Warn("a connection is closed, because its certificate is revoked", "certificate", c.Subject.String(), "remote", s.RemoteAddr())
				s.Close()
				break
			}
		}
	}
}
