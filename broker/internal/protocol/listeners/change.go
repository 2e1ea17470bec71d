package listeners

import (
	"errors"
	"fmt"
	"net"
	"slices"

	"github.com/mirrormq/mirrormq/internal/host/certificates"
	"github.com/mirrormq/mirrormq/internal/model/protocolconf"
)

// Change is the result of Set.Change.
type Change struct {
	// Opened has the new listeners, which need a server.
	Opened []Opened
	// Certificates has the new sources, which the caller must keep current.
	Certificates []*certificates.Source
}

// Opened is a listener that Set.Change has bound.
type Opened struct {
	net.Listener
	Row protocolconf.Listener
}

// Change closes and opens listeners of plugins, until they match wanted. The others stay as they are. Only the
// addresses and the TLS settings of wanted count. The result is valid after an error too: a port that can't be bound
// keeps no other one closed.
//
// It must not run concurrently with itself, Suspend or Close. REQUIRES: the listeners are not refused.
func (s *Set) Change(wanted Config) (Change, error) {
	if err := wanted.Check(); err != nil {
		return Change{}, err
	}
	missing := slices.DeleteFunc(wanted.endpoints(), func(e endpoint) bool { return !e.isOfPlugin() || s.isBound(e) })
	known := s.certificates.Load()
	secure, err := wanted.addCertificates(*known, slices.DeleteFunc(slices.Clone(missing), func(e endpoint) bool { return !e.kind.row().TLS }))
	if err != nil {
		return Change{}, err
	}
	s.certificates.Store(&secure)
	change := Change{Certificates: secure.Sources[len(known.Sources):]}

	// Close first, because the loopback address of HTTP and its wildcard share a port.
	closed := s.closeUnwanted(wanted.endpoints())
	var errs []error
	for _, e := range missing {
		if err := s.add(e, e.address, &change); err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", e.kind, err))
		}
	}
	if len(errs) > 0 && s.Addr(HTTP) == nil { // Without HTTP, no command could try again.
		for _, l := range closed {
			if l.kind == HTTP {
				errs = append(errs, s.add(l.endpoint, l.Addr().String(), &change))
			}
		}
	}
	return change, errors.Join(errs...)
}

func (e endpoint) isOfPlugin() bool { return e.kind.row().Plugin != "" }

func (s *Set) isBound(e endpoint) bool {
	for _, l := range s.bound.All() {
		if l.endpoint == e {
			return true
		}
	}
	return false
}

// closeUnwanted forgets each listener before it closes it, so that Has explains the end to the listener's server.
func (s *Set) closeUnwanted(wanted []endpoint) (closed []listener) {
	for position, l := range s.bound.All() {
		if l.isOfPlugin() && !slices.Contains(wanted, l.endpoint) {
			s.bound.Delete(position)
			l.Close()
			closed = append(closed, l)
		}
	}
	return closed
}

// add binds an endpoint after all others, and records it in the change.
func (s *Set) add(e endpoint, at string, change *Change) error {
	position := 0
	if taken := s.bound.Keys(); len(taken) > 0 {
		position = slices.Max(taken) + 1
	}
	if err := s.bind(position, e, at); err != nil {
		return err
	}
	change.Opened = append(change.Opened, Opened{s.bound.Get(position).Listener, e.kind.row()})
	return nil
}

// Has reports whether a listener still belongs to the set. It is false after Change has closed the listener.
func (s *Set) Has(wanted net.Listener) bool {
	for _, l := range s.bound.All() {
		if l.Listener == wanted {
			return true
		}
	}
	return false
}
