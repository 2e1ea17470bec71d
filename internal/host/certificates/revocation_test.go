package certificates

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func (c company) downloading() *revocations {
	r, err := openRevocations(Revocation{Check: CheckPeer, Download: time.Minute}, slog.New(slog.DiscardHandler))
	testsupport.Must(c.t, err)
	return r
}

func (c company) site(answer func() []byte) (url string) {
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(answer()) }))
	c.t.Cleanup(site.Close)
	return site.URL
}

func TestADeadDistributionPointIsSkippedWhileAnotherHasTheList(t *testing.T) {
	c := newCompany(t)
	var tries atomic.Int32
	dead := c.site(func() []byte {
		tries.Add(1)
		return nil
	})
	r, alice := c.downloading(), c.staff.Issue("alice").TLS.Leaf
	alice.CRLDistributionPoints = []string{dead, c.site(func() []byte { return c.staff.Revoke(x509.RevocationList{}) })}
	for range 2 {
		r.location(dead).loading.next = time.Time{}
		testsupport.Must(t, r.checkChain([]*x509.Certificate{alice, c.staff.Own()}))
	}
	if got := tries.Load(); got != 1 {
		t.Errorf("the dead point got %d requests, want 1", got)
	}
}

// refreshNow starts the refresh of some URLs, as if their minute had passed.
func (r *revocations) refreshNow(ctx context.Context, urls ...string) *sync.WaitGroup {
	for _, url := range urls {
		r.location(url).loading.refresh = time.Time{}
	}
	downloads := new(sync.WaitGroup)
	r.refresh(ctx, downloads)
	return downloads
}

// hangingSite answers its first requests with the lists, and leaves all later ones open.
func (c company) hangingSite(lists ...[]byte) (url string) {
	var asked atomic.Int32
	site := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n := int(asked.Add(1)); n <= len(lists) {
			_, _ = w.Write(lists[n-1])
			return
		}
		select {
		case <-r.Context().Done():
		case <-c.t.Context().Done():
		}
	}))
	c.t.Cleanup(site.Close)
	return site.URL
}

// expectAtOnce checks a chain, and fails if that waits for a site that hangs.
func (c company) expectAtOnce(what string, r *revocations, chain []*x509.Certificate, want string) {
	c.t.Helper()
	result := make(chan error, 1)
	go func() { result <- r.checkChain(chain) }()
	select {
	case err := <-result:
		testsupport.ExpectText(c.t, what, fmt.Sprint(err), want)
	case <-time.After(wait.Patience):
		c.t.Fatalf("%s: the handshake waits for a download, want an answer from the lists at hand", what)
	}
}

func TestHandshakesWaitForTheSuccessorOfAnExpiredList(t *testing.T) {
	c := newCompany(t)
	r, alice := c.downloading(), c.staff.Issue("alice").TLS.Leaf
	url := c.hangingSite(c.staff.Revoke(x509.RevocationList{NextUpdate: time.Now().Add(-time.Minute)}), c.staff.Revoke(x509.RevocationList{}, alice))
	alice.CRLDistributionPoints = []string{url}
	chain := []*x509.Certificate{alice, c.staff.Own()}
	c.expectAtOnce("with the expired list", r, chain, noList)
	r.location(url).loading.next = time.Time{}
	c.expectAtOnce("with its successor", r, chain, "is revoked")
}

func TestAHandshakeNeverWaitsForAListThatItHas(t *testing.T) {
	c := newCompany(t)
	r, alice, staff := c.downloading(), c.staff.Issue("alice").TLS.Leaf, *c.staff.Own()
	r.Check, r.Download = CheckChain, time.Hour
	urls := []string{c.hangingSite(c.staff.Revoke(x509.RevocationList{})), c.hangingSite(c.root.Revoke(x509.RevocationList{}))}
	alice.CRLDistributionPoints, staff.CRLDistributionPoints = urls[:1], urls[1:]
	chain := []*x509.Certificate{alice, &staff, c.root.Own()}
	c.expectAtOnce("at first", r, chain, accepted)
	for _, url := range urls {
		r.location(url).loading.next = time.Time{}
	}
	c.expectAtOnce("when both lists are due", r, chain, accepted)

	ctx, stop := context.WithCancel(t.Context())
	defer r.refreshNow(ctx, urls...).Wait()
	defer stop()
	c.expectAtOnce("while both downloads hang", r, chain, accepted)
}

func TestAListInADirectorySparesTheWaitButNotTheDownload(t *testing.T) {
	c := newCompany(t)
	r, alice := c.downloading(), c.staff.Issue("alice").TLS.Leaf
	r.Directories = []string{t.TempDir()}
	c.save(r.Directories[0], "staff.crl", c.staff.Revoke(x509.RevocationList{}))
	alice.CRLDistributionPoints = []string{c.hangingSite(c.staff.Revoke(x509.RevocationList{}, alice))}
	chain := []*x509.Certificate{alice, c.staff.Own()}
	c.expectAtOnce("by the directory", r, chain, accepted)
	r.refreshNow(t.Context()).Wait()
	c.expectAtOnce("after the download", r, chain, "is revoked")
}

func TestAQuietListenerLearnsOfARevocation(t *testing.T) {
	c := newCompany(t)
	var list atomic.Value
	list.Store(c.staff.Revoke(x509.RevocationList{}))
	c.staff.ListURL = c.site(func() []byte { return list.Load().([]byte) })
	alice := c.staff.Issue("alice")
	server := c.server(Policy{Revocation: Revocation{Check: CheckPeer, Download: time.Minute}})
	c.expect("at first", server, c.client(alice), accepted)

	list.Store(c.staff.Revoke(x509.RevocationList{}, alice.TLS.Leaf))
	l := c.source.mu.lists[0].location(c.staff.ListURL)
	l.loading.refresh = time.Time{}
	var following sync.WaitGroup
	t.Cleanup(following.Wait)
	following.Go(func() { c.source.Follow(t.Context()) })
	wait.Until(t, "the new list", func() error {
		if len(l.current()[0].serials) == 0 {
			return errors.New("the list revokes nothing")
		}
		return nil
	})
	c.expect("the next handshake", server, c.client(alice), "is revoked")
}
