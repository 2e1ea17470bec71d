package certificates

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Check says which certificates of a client's chain are looked up in revocation lists.
type Check int

// The choices for Revocation.Check.
const (
	CheckNone       Check = iota
	CheckChain            // all but the root; each needs a current list
	CheckPeer             // only the client's own
	CheckBestEffort       // like CheckChain, but a certificate without a list passes
)

// Revocation says how a listener finds revoked certificates.
type Revocation struct {
	Check Check
	// Directories hold lists in files whose names end in .crl, or in .r0, .r1 and so on.
	Directories []string
	// Download is how long a download from a certificate's distribution point may take. 0 allows none.
	Download time.Duration
}

const (
	maxListBytes = 8 << 20
	maxLocations = 1024 // the files and URLs whose lists stay in memory

	downloadEvery = time.Minute
	retryEvery    = 5 * time.Second
	// staleAfter is the time without a download after which all handshakes wait for the next one.
	staleAfter = 2 * downloadEvery
)

// revocations holds the lists of one listener. Handshakes load them, so it needs no goroutine.
type revocations struct {
	Revocation
	logger *slog.Logger
	mu     struct {
		sync.Mutex
		locations map[string]*location // by path or URL
	}
}

// location is a file or a URL. Its last good lists stay in use while it fails.
type location struct {
	lists   atomic.Pointer[[]*revocationList]
	tried   atomic.Int64 // when the last download ended, in Unix seconds
	loading struct {
		sync.Mutex             // held during I/O, so that many handshakes cause one load
		file       os.FileInfo // at the last read
		next       time.Time   // of the next download
	}
}

func (l *location) current() []*revocationList {
	if lists := l.lists.Load(); lists != nil {
		return *lists
	}
	return nil
}

func (l *location) covers(c *x509.Certificate) bool {
	return slices.ContainsFunc(l.current(), func(list *revocationList) bool { return list.covers(c, time.Now()) })
}

// openRevocations fails if the directories leave the listener without the lists that it needs.
func openRevocations(config Revocation, logger *slog.Logger) (*revocations, error) {
	r := &revocations{Revocation: config, logger: logger}
	if r.Check == CheckNone {
		return r, nil
	}
	r.mu.locations = map[string]*location{}
	for _, dir := range r.Directories {
		if _, err := os.ReadDir(dir); err != nil {
			return nil, fmt.Errorf("revocation lists: %w; create the directory, or correct crl_sources", err)
		}
	}
	if len(r.stored()) == 0 && r.Download == 0 && r.Check != CheckBestEffort {
		return nil, fmt.Errorf("%s has no valid revocation list, so no client could connect: save the CA's list there as NAME.crl",
			strings.Join(r.Directories, ", "))
	}
	return r, nil
}

// checkChain checks the certificates of a chain. It reads the directories, and may wait for downloads.
// REQUIRES: the chain is verified, so that only a trusted authority can name a URL.
func (r *revocations) checkChain(chain []*x509.Certificate) error {
	switch r.Check {
	case CheckNone:
		return nil
	case CheckPeer:
		chain = chain[:min(len(chain), 2)]
	}
	stored := r.stored()
	for i, issuer := range slices.Backward(chain[1:]) { // From the root on: a revoked authority is not trusted.
		if err := r.check(chain[i], issuer, stored); err != nil {
			return err
		}
	}
	return nil
}

func (r *revocations) check(c, issuer *x509.Certificate, stored []*revocationList) error {
	covered := false
	for _, list := range slices.Concat(stored, r.published(c, issuer)) {
		if !list.isFrom(issuer) {
			continue
		}
		if list.serials[c.SerialNumber.String()] {
			return fmt.Errorf("the certificate of %s is revoked", c.Subject)
		}
		covered = covered || list.covers(c, time.Now())
	}
	if !covered && r.Check != CheckBestEffort {
		return fmt.Errorf("the certificate of %s needs a current revocation list from %s, and crl_sources has none", c.Subject, issuer.Subject)
	}
	return nil
}

func (r *revocations) location(name string) *location {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.locations[name] == nil {
		if len(r.mu.locations) >= maxLocations {
			clear(r.mu.locations)
		}
		r.mu.locations[name] = new(location)
	}
	return r.mu.locations[name]
}

// stored returns the lists in the directories. It parses only the files that have changed.
func (r *revocations) stored() (lists []*revocationList) {
	for _, dir := range r.Directories {
		entries, _ := os.ReadDir(dir) // check reports the missing list.
		for _, e := range entries {
			if ending := strings.TrimRight(filepath.Ext(e.Name()), "0123456789"); ending == ".r" || ending == ".crl" {
				lists = append(lists, r.inFile(filepath.Join(dir, e.Name()))...)
			}
		}
	}
	return lists
}

func (r *revocations) inFile(path string) []*revocationList {
	l := r.location(path)
	l.loading.Lock()
	defer l.loading.Unlock()
	info, err := os.Stat(path)
	if err != nil || isUnchanged(l.loading.file, info) {
		return l.current()
	}
	file, err := os.Open(path)
	if err != nil {
		return r.update(l, path, nil, err)
	}
	defer file.Close()
	l.loading.file = info
	lists, err := readLists(file)
	return r.update(l, path, lists, err)
}

func isUnchanged(old, now os.FileInfo) bool {
	return os.SameFile(old, now) && old.Size() == now.Size() && old.ModTime().Equal(now.ModTime())
}

// update stores the result of a load, and returns the lists to use.
func (r *revocations) update(l *location, name string, lists []*revocationList, err error) []*revocationList {
	if err != nil {
		r.logger.Warn("can't load a revocation list; the previous one, if any, applies until it expires", "from", name, "err", err)
		return l.current()
	}
	l.lists.Store(&lists)
	return lists
}

// published returns the lists at a certificate's distribution points, up to the first that covers it.
// It begins with a point that has done so before, because each try of a dead one takes the whole timeout.
func (r *revocations) published(c, issuer *x509.Certificate) (lists []*revocationList) {
	var proven, others []string
	for _, url := range c.CRLDistributionPoints {
		switch {
		case r.Download == 0 || !strings.HasPrefix(url, "http"):
		case r.location(url).covers(c):
			proven = append(proven, url)
		default:
			others = append(others, url)
		}
	}
	for _, url := range append(proven, others...) {
		lists = append(lists, r.atURL(url, c, issuer)...)
		if r.location(url).covers(c) {
			break
		}
	}
	return lists
}

func (r *revocations) atURL(url string, c, issuer *x509.Certificate) []*revocationList {
	l := r.location(url)
	if !l.covers(c) || time.Since(time.Unix(l.tried.Load(), 0)) > staleAfter {
		l.loading.Lock()
	} else if !l.loading.TryLock() { // A slow server holds up only one handshake.
		return l.current()
	}
	defer l.loading.Unlock()
	if time.Now().Before(l.loading.next) {
		return l.current()
	}
	lists, err := r.download(url, issuer)
	l.loading.next = time.Now().Add(downloadEvery)
	if err != nil {
		l.loading.next = time.Now().Add(retryEvery)
	}
	lists = r.update(l, url, lists, err)
	l.tried.Store(time.Now().Unix())
	return lists
}

func (r *revocations) download(url string, issuer *x509.Certificate) ([]*revocationList, error) {
	client := http.Client{
		Timeout:   r.Download,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
	}
	answer, err := client.Get(url)
	if err != nil {
		return nil, err
	}
	defer answer.Body.Close()
	if answer.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("the server answered with status %d", answer.StatusCode)
	}
	lists, err := readLists(answer.Body)
	if err == nil && !slices.ContainsFunc(lists, func(l *revocationList) bool { return l.isFrom(issuer) }) {
		return nil, errors.New("the certificate's issuer has not signed the list")
	}
	return lists, err
}

func readLists(from io.Reader) ([]*revocationList, error) {
	data, err := io.ReadAll(io.LimitReader(from, maxListBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxListBytes {
		return nil, fmt.Errorf("the list is larger than %d MiB", maxListBytes>>20)
	}
	return parseLists(data)
}
