package certificates

import (
	"context"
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

	// retryEvery is the least time between two downloads of a URL that handshakes wait for.
	retryEvery = 5 * time.Second
)

// revocations holds the lists of one listener. A handshake waits for a download only if no current list
// covers a certificate. All other downloads run in the background: see revocation_refresh.go.
type revocations struct {
	Revocation
	logger *slog.Logger
	mu     struct {
		sync.Mutex
		locations map[string]*location            // by path or URL
		sockets   map[*socket][]*x509.Certificate // see revocation_sockets.go
	}
}

// location is a file or a URL. Its last good lists stay in use while it fails.
type location struct {
	lists   atomic.Pointer[[]*revocationList]
	issuer  atomic.Pointer[x509.Certificate] // set while the URL is refreshed in the background
	loading struct {
		sync.Mutex             // held during I/O, so that many handshakes cause one load
		file       os.FileInfo // at the last read
		next       time.Time   // of the next download that a handshake may start
		refresh    time.Time   // of the next download in the background
	}
}

func (l *location) current() []*revocationList {
	if lists := l.lists.Load(); lists != nil {
		return *lists
	}
	return nil
}

// isCovered reports whether the lists include a current one for a certificate.
func isCovered(c, issuer *x509.Certificate, lists []*revocationList) bool {
	return slices.ContainsFunc(lists, func(list *revocationList) bool { return list.isFrom(issuer) && list.covers(c, time.Now()) })
}

// openRevocations fails if the directories leave the listener without the lists that it needs.
func openRevocations(config Revocation, logger *slog.Logger) (*revocations, error) {
	r := &revocations{Revocation: config, logger: logger}
	if r.Check == CheckNone {
		return r, nil
	}
	r.mu.locations = map[string]*location{}
	r.mu.sockets = map[*socket][]*x509.Certificate{}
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
	if r.Check == CheckNone {
		return nil
	}
	chain = r.checked(chain)
	stored := r.stored()
	for i, issuer := range slices.Backward(chain[1:]) { // From the root on: a revoked authority is not trusted.
		if err := r.check(chain[i], issuer, stored); err != nil {
			return err
		}
	}
	return nil
}

// checked returns the part of a chain that is looked up, and the issuer of that part's last certificate.
func (r *revocations) checked(chain []*x509.Certificate) []*x509.Certificate {
	if r.Check == CheckPeer {
		return chain[:min(len(chain), 2)]
	}
	return chain
}

func isRevoked(c, issuer *x509.Certificate, lists []*revocationList) bool {
	serial := c.SerialNumber.String()
	return slices.ContainsFunc(lists, func(list *revocationList) bool { return list.serials[serial] && list.isFrom(issuer) })
}

func (r *revocations) check(c, issuer *x509.Certificate, stored []*revocationList) error {
	lists := slices.Concat(stored, r.published(c, issuer, isCovered(c, issuer, stored)))
	if isRevoked(c, issuer, lists) {
		return fmt.Errorf("the certificate of %s is revoked", c.Subject)
	}
	if r.Check != CheckBestEffort && !isCovered(c, issuer, lists) {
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
// If a stored list covers the certificate, it leaves all downloads to the background.
func (r *revocations) published(c, issuer *x509.Certificate, isStored bool) (lists []*revocationList) {
	var proven, others []string
	for _, url := range c.CRLDistributionPoints {
		switch {
		case r.Download == 0 || !strings.HasPrefix(url, "http"):
		case isCovered(c, issuer, r.location(url).current()):
			proven = append(proven, url)
		default:
			others = append(others, url)
		}
	}
	for _, url := range append(proven, others...) {
		l := r.location(url)
		if !isStored && !isCovered(c, issuer, l.current()) {
			r.await(l, url, issuer)
		}
		lists = append(lists, l.current()...)
		found := isCovered(c, issuer, lists)
		if found || isStored {
			l.issuer.Store(issuer)
		}
		if found {
			break
		}
	}
	return lists
}

// await downloads a URL for a handshake, or waits for the download that is under way.
func (r *revocations) await(l *location, url string, issuer *x509.Certificate) {
	l.loading.Lock()
	defer l.loading.Unlock()
	if time.Now().Before(l.loading.next) {
		return
	}
	if r.load(context.Background(), l, url, issuer) {
		l.loading.next = l.loading.refresh
	}
}

// load downloads a URL, and reports whether it got a list. REQUIRES: l.loading held.
func (r *revocations) load(ctx context.Context, l *location, url string, issuer *x509.Certificate) bool {
	lists, err := r.download(ctx, url, issuer)
	if ctx.Err() != nil { // The broker stops.
		return false
	}
	r.update(l, url, lists, err)
	l.loading.next, l.loading.refresh = time.Now().Add(retryEvery), time.Now().Add(downloadEvery)
	return err == nil
}

func (r *revocations) download(ctx context.Context, url string, issuer *x509.Certificate) ([]*revocationList, error) {
	client := http.Client{
		Timeout:   r.Download,
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return nil, err
	}
	answer, err := client.Do(request)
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
