package backbone

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

// newNamedCluster configures brokers b1…bn on 127.0.0.1…n, all with the same port. Their host names
// are b1.DOMAIN and so on, and don't resolve yet.
func newNamedCluster(t *testing.T, n int) (c *cluster, domain string) {
	t.Helper()
	_, port, _ := net.SplitHostPort(freePorts(t, 1)[0])
	domain = "p" + port + ".test"
	return newCluster(t, n, func(c *Config) {
		c.Listen = net.JoinHostPort("127.0.0."+c.Name[1:], port)
		c.Detours = func() bool { return true }
		for name := range c.Peers {
			c.Peers[name] = net.JoinHostPort(name+"."+domain, port)
		}
	}), domain
}

// named is a helper that makes b1.DOMAIN, b2.DOMAIN and so on resolve to the given addresses. An
// empty address leaves its name unresolved.
func named(t *testing.T, domain string, addresses ...string) {
	t.Helper()
	for i, address := range addresses {
		testsupport.Must(t, dns.Set(fmt.Sprintf("b%d.%s", i+1, domain), address))
	}
}

func TestPeerIsFoundAfterItsIPAddressChanges(t *testing.T) {
	t.Parallel()
	unknown := &lines{wake: make(chan struct{}, 1), want: "can't be resolved yet"}
	c, domain := newNamedCluster(t, 2)
	b1, b2 := c.configs["b1"], c.configs["b2"]
	b1.Logger = slog.New(slog.NewTextHandler(unknown, nil))
	b2.Peers["b1"] = freePorts(t, 1)[0] // Nothing listens there, so b1 has to find b2.
	c.configs["b1"] = b1
	c.start("b1")
	unknown.await(t)
	c.start("b2")
	named(t, domain, "", "127.0.0.2")
	c.awaitMesh()

	c.stop("b2")
	_, port, _ := net.SplitHostPort(b2.Listen)
	b2.Listen = net.JoinHostPort("127.0.0.3", port)
	c.configs["b2"] = b2
	c.start("b2")
	named(t, domain, "", "127.0.0.3")
	c.awaitMesh()
}

// At first, the names of each broker's peers resolve to the wrong peer or to the broker itself.
func TestPeerIsRedialedAfterStaleDNSAnswers(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name  string
		stale []string
	}{
		{"name resolves to the dialing broker", []string{"127.0.0.2", "127.0.0.1"}},
		{"name resolves to a third broker", []string{"127.0.0.3", "127.0.0.3", "127.0.0.3"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			c, domain := newNamedCluster(t, len(test.stale))
			named(t, domain, test.stale...)
			redialed := &lines{wake: make(chan struct{}, 1), want: "dialing a broker again"}
			servers, dials := map[string]*embedded{}, map[string]*dialLogger{}
			for name, config := range c.configs {
				config.Logger = slog.New(slog.NewTextHandler(io.MultiWriter(redialed, t.Output()), nil)).With("self", name)
				c.configs[name] = config
				r := c.start(name)
				servers[name], dials[name] = embeddedOf(r.b), logDials(r.b)
			}
			for name, r := range c.live {
				r.awaitServer(t, "stops dialing", func(string) bool { return dials[name].ended() })
			}
			named(t, domain, []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}[:len(test.stale)]...)
			c.awaitMesh()
			redialed.await(t)
			for self, r := range c.live {
				r.awaitServer(t, "has routes to all peers", func(name string) bool { return embeddedOf(r.b).hasRoutes(name) })
				if embeddedOf(r.b) != servers[self] {
					t.Errorf("%s has restarted its server, want only a redial", self)
				}
			}
		})
	}
}

// awaitServer waits until the condition holds for every peer.
func (r *recorder) awaitServer(t *testing.T, what string, holds func(name string) bool) {
	t.Helper()
	wait.For(t, r.b.config.Name+", until it "+what, func() bool {
		for name := range r.b.config.Peers {
			if name != r.b.config.Name && !holds(name) {
				return false
			}
		}
		return true
	})
}

// The NATS server keeps dialing by itself after a refused login, so the backbone need not redial.
func TestRefusedLoginTriggersNoRedial(t *testing.T) {
	t.Parallel()
	c, domain := newNamedCluster(t, 2)
	named(t, domain, "127.0.0.1", "127.0.0.2")
	stranger := c.configs["b2"]
	stranger.Secret = "another"
	c.configs["b2"] = stranger
	b1 := c.start("b1")
	c.start("b2")
	logins := 0
	b1.awaitServer(t, "reports the refusal", func(string) bool { // On a busy machine, a login may time out first.
		_, err := b1.b.isForgotten(t.Context(), 1, &logins)
		return errors.Is(err, ErrRefused)
	})
	if logins != 0 {
		t.Errorf("isForgotten counted %d accepted logins, want none", logins)
	}
	dials := logDials(b1.b)
	b1.awaitServer(t, "has dialed each route three times", func(string) bool { return dials.count.Load() >= 3*(classes+1) })
}

func TestTimedOutLoginDoesNotDelayARedial(t *testing.T) {
	t.Parallel()
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	testsupport.Must(t, err)
	defer silent.Close()
	c := newCluster(t, 2, func(c *Config) { c.Peers["b2"] = silent.Addr().String() })
	logins := forgottenChecks - 1
	if is, err := c.start("b1").b.isForgotten(t.Context(), 1, &logins); is || err == nil || logins != forgottenChecks-1 {
		t.Errorf("isForgotten = %t, %v with %d accepted logins; want false, a timeout and %d", is, err, logins, forgottenChecks-1)
	}
}

// dialLogger records a server's dial attempts, which appear only in its debug log.
type dialLogger struct {
	server.Logger
	count atomic.Int64
	last  atomic.Pointer[time.Time]
}

func logDials(b *Backbone) *dialLogger {
	l := &dialLogger{Logger: embeddedOf(b).Logger()}
	l.last.Store(new(time.Now()))
	embeddedOf(b).SetLoggerV2(l, true, false, false)
	return l
}

func (l *dialLogger) Debugf(format string, _ ...any) {
	if strings.HasPrefix(format, "Trying to connect to route") {
		l.count.Add(1)
		l.last.Store(new(time.Now()))
	}
}

// ended reports whether the server has stopped dialing. It normally dials once a second.
func (l *dialLogger) ended() bool { return time.Since(*l.last.Load()) > 5*time.Second }

func TestStartWaitsForItsHostNameToResolve(t *testing.T) {
	t.Parallel()
	c, domain := newNamedCluster(t, 1)
	address := c.configs["b1"].Peers["b1"]
	for _, leadsTo := range []string{"", "192.0.2.1"} { // The second address belongs to no host.
		named(t, domain, leadsTo)
		waits := &lines{wake: make(chan struct{}, 1), want: "waiting until the name"}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- awaitAddress(ctx, address, slog.New(slog.NewTextHandler(waits, nil))) }()
		waits.await(t)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("with the name resolving to %q, awaitAddress returned %v, want context.Canceled", leadsTo, err)
		}
	}
	named(t, domain, "127.0.0.1")
	if err := awaitAddress(t.Context(), address, slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}
