package migration

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/systemtest"
)

// stepLook stands for the time before the cluster has a migration.
const stepLook = "look"

// gate is a proxy in front of the old broker's management API. Some steps take only milliseconds. The
// gate holds the requests of such a step, so that a test can act within the step.
type gate struct {
	url string
	// cluster holds the HTTP addresses of the new cluster's brokers.
	cluster []string
	mu      struct {
		sync.Mutex
		hold *hold
	}
}

// hold is the state of a closed gate.
type hold struct {
	step   string
	caught chan struct{} // has a value once a request waits
	opened chan struct{}
}

func startGate(t *testing.T, old, cluster *site) *gate {
	g := &gate{}
	for _, b := range cluster.brokers {
		g.cluster = append(g.cluster, b.HTTPURL())
	}
	target, err := url.Parse(old.running().HTTPURL())
	must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target)
	var nodes []string
	for _, b := range old.brokers {
		nodes = append(nodes, strings.TrimPrefix(b.HTTPURL(), "http://"))
	}
	proxy.Transport = &http.Transport{DialContext: func(ctx context.Context, network, _ string) (c net.Conn, err error) {
		for _, node := range nodes { // The first living node answers.
			if c, err = new(net.Dialer).DialContext(ctx, network, node); err == nil {
				break
			}
		}
		return c, err
	}}
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError) // Kills cause errors.
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.wait(r.Context()) {
			proxy.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(func() { g.open(); server.Close() })
	g.url = server.URL
	return g
}

// wait blocks while the gate holds the current step. It returns false if the caller has given up.
func (g *gate) wait(ctx context.Context) bool {
	g.mu.Lock()
	h := g.mu.hold
	g.mu.Unlock()
	if h == nil {
		return true
	}
	if m, err := g.status(ctx); h.step != stepLook && (err != nil || m.Step != h.step) {
		return true
	}
	select {
	case h.caught <- struct{}{}:
	default:
	}
	select {
	case <-h.opened:
		return true
	case <-ctx.Done():
		return false
	}
}

// closeIn holds all requests of a step until the call of open. The channel tells when a request waits.
func (g *gate) closeIn(step string) (caught <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.mu.hold = &hold{step: step, caught: make(chan struct{}, 1), opened: make(chan struct{})}
	return g.mu.hold.caught
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.mu.hold != nil {
		close(g.mu.hold.opened)
		g.mu.hold = nil
	}
}

// status returns the migration's status from the first broker that answers.
func (g *gate) status(ctx context.Context) (m apitypes.Migration, err error) {
	for _, address := range g.cluster {
		if err = (systemtest.API{URL: address}).Get(ctx, "/api/migration", &m); err == nil {
			break
		}
	}
	return m, err
}
