package certificates

import (
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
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

func TestHandshakesWaitForTheSuccessorOfAnOutdatedList(t *testing.T) {
	c := newCompany(t)
	alice := c.staff.Issue("alice").TLS.Leaf
	for what, old := range map[string]struct{ left, age time.Duration }{"expired": {-time.Minute, 0}, "stale": {time.Hour, time.Hour}} {
		answers, results := make(chan []byte), make(chan error, 2)
		r, url := c.downloading(), c.site(func() []byte { return <-answers })
		alice.CRLDistributionPoints = []string{url}
		check := func() { results <- r.checkChain([]*x509.Certificate{alice, c.staff.Own()}) }
		go check()
		answers <- c.staff.Revoke(x509.RevocationList{NextUpdate: time.Now().Add(old.left)})
		<-results
		r.location(url).loading.next = time.Time{}
		r.location(url).tried.Store(time.Now().Add(-old.age).Unix())
		go check()
		go check()
		<-time.After(20 * time.Millisecond) // The site is slow.
		answers <- c.staff.Revoke(x509.RevocationList{}, alice)
		for range 2 {
			testsupport.ExpectText(t, what, fmt.Sprint(<-results), "is revoked")
		}
	}
}
