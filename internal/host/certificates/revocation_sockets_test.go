package certificates

import (
	"crypto/x509"
	"net"
	"sync/atomic"
	"testing"
)

func TestOnlyAListThatNamesItsCertificateClosesASocket(t *testing.T) {
	c := newCompany(t)
	var list atomic.Value
	list.Store([]byte("the site is down"))
	c.staff.ListURL = c.site(func() []byte { return list.Load().([]byte) })
	r := c.downloading()
	r.Check = CheckBestEffort
	open := func(name string) (*socket, *x509.Certificate) {
		conn, _ := net.Pipe()
		s, leaf := &socket{Conn: conn}, c.staff.Issue(name).TLS.Leaf
		r.watch(s, []*x509.Certificate{leaf, c.staff.Own()})
		return s, leaf
	}
	alice, stolen := open("alice")
	bob, _ := open("bob")
	expectClosed := func(when string, wantAlice bool) {
		t.Helper()
		r.closeRevoked() // No handshake keeps the download going, so this call must.
		r.refreshNow(t.Context(), c.staff.ListURL).Wait()
		r.closeRevoked()
		if alice.isClosed.Load() != wantAlice || bob.isClosed.Load() {
			t.Errorf("%s: closed are alice: %t, bob: %t; want %t, false", when, alice.isClosed.Load(), bob.isClosed.Load(), wantAlice)
		}
	}
	expectClosed("without a list", false)
	list.Store(c.staff.Revoke(x509.RevocationList{}, stolen))
	expectClosed("after the revocation", true)
	bob.Close()
	if n := len(r.openSockets()); n != 0 {
		t.Errorf("%d closed sockets are remembered, want none", n)
	}
}
