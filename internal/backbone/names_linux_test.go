package backbone

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/freeport"
	"github.com/mirrormq/mirrormq/internal/testdns"
)

// newNamedCluster configures brokers b1…bn on 127.0.0.1…n, all with the same port. Their host names
// are b1.test and so on, and don't resolve yet.
func newNamedCluster(t *testing.T, n int) (*cluster, *testdns.Server) {
	t.Helper()
	dns, err := testdns.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	machines := net.DefaultResolver
	net.DefaultResolver = dns.Resolver()
	t.Cleanup(func() {
		net.DefaultResolver = machines
		if err := dns.Close(); err != nil {
			t.Error(err)
		}
	})
	addresses, err := freeport.On("127.0.0.1", 1)
	if err != nil {
		t.Fatal(err)
	}
	_, port, _ := net.SplitHostPort(addresses[0])
	return newCluster(t, n, func(c *Config) {
		c.Listen = net.JoinHostPort("127.0.0."+c.Name[1:], port)
		c.Detours = func() bool { return true }
		for name := range c.Peers {
			c.Peers[name] = net.JoinHostPort(name+".test", port)
		}
	}), dns
}

// named gives each of the names b1.test and so on an address, "" for none.
func named(t *testing.T, dns *testdns.Server, addresses ...string) {
	t.Helper()
	for i, address := range addresses {
		if err := dns.Set(fmt.Sprintf("b%d.test", i+1), address); err != nil {
			t.Fatal(err)
		}
	}
}

func TestABrokerIsFoundAtTheAddressOfNow(t *testing.T) {
	unknown := &lines{wake: make(chan struct{}, 1), want: "can't be resolved yet"}
	c, dns := newNamedCluster(t, 2)
	b1, b2 := c.configs["b1"], c.configs["b2"]
	b1.Logger = slog.New(slog.NewTextHandler(unknown, nil))
	b2.Peers["b1"] = freePorts(t, 1)[0] // Nothing listens there, so b1 has to find b2.
	c.configs["b1"] = b1
	c.start("b1")
	unknown.await(t)
	c.start("b2")
	named(t, dns, "", "127.0.0.2")
	c.awaitMesh()

	c.stop("b2")
	_, port, _ := net.SplitHostPort(b2.Listen)
	b2.Listen = net.JoinHostPort("127.0.0.3", port)
	c.configs["b2"] = b2
	c.start("b2")
	named(t, dns, "", "127.0.0.3")
	c.awaitMesh()
}

// At first, the names of each broker's peers resolve to the wrong peer or to the broker itself.
func TestNamesThatHaveLedToOthersAreLookedUpAgain(t *testing.T) {
	for _, test := range []struct {
		name  string
		stale []string
	}{
		{"to itself", []string{"127.0.0.2", "127.0.0.1"}},
		{"to a third one", []string{"127.0.0.3", "127.0.0.3", "127.0.0.3"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			c, dns := newNamedCluster(t, len(test.stale))
			named(t, dns, test.stale...)
			for name := range c.configs {
				c.start(name)
			}
			for _, r := range c.live {
				r.awaitServer(t, "stops dialing", func(_, host string) bool { return r.b.embedded().dials.ended(host) })
			}
			named(t, dns, []string{"127.0.0.1", "127.0.0.2", "127.0.0.3"}[:len(test.stale)]...)
			c.awaitMesh()
			for _, r := range c.live {
				r.awaitServer(t, "has routes to all", func(name, _ string) bool { return r.b.embedded().hasRoutes(name) })
			}
		})
	}
}

// awaitServer waits until the condition holds for every peer.
func (r *recorder) awaitServer(t *testing.T, what string, holds func(name, host string) bool) {
	t.Helper()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for begun := time.Now(); ; <-ticker.C {
		all := true
		for name, address := range r.b.config.Peers {
			host, _, _ := net.SplitHostPort(address)
			all = all && (name == r.b.config.Name || holds(name, host))
		}
		if all {
			return
		}
		if time.Since(begun) > patience {
			t.Fatalf("timed out after %v waiting until %s %s", patience, r.b.config.Name, what)
		}
	}
}

// The server keeps dialing after a refused login. Restarting it would only break its other routes.
func TestABrokerThatIsRefusedIsNotForgotten(t *testing.T) {
	c, dns := newNamedCluster(t, 2)
	named(t, dns, "127.0.0.1", "127.0.0.2")
	stranger := c.configs["b2"]
	stranger.Secret = "another"
	c.configs["b2"] = stranger
	b1 := c.start("b1")
	c.start("b2")
	if !b1.b.leadsTo(b1.b.config.Peers["b2"], "b2") {
		t.Error("leadsTo did not find b2 at its address")
	}
	dials, ticker := b1.b.embedded().dials, time.NewTicker(10*time.Millisecond)
	defer ticker.Stop()
	newest := func() time.Time {
		dials.mu.Lock()
		defer dials.mu.Unlock()
		return dials.mu.last["b2.test"]
	}
	for times, last := 0, newest(); times < 3; <-ticker.C {
		if now := newest(); now != last {
			times, last = times+1, now
		} else if time.Since(last) > dialEvery && !last.IsZero() {
			t.Fatal("b2 is no longer dialed")
		}
	}
}

func TestAnOwnNameIsWaitedFor(t *testing.T) {
	c, dns := newNamedCluster(t, 1)
	address := c.configs["b1"].Peers["b1"]
	for _, leadsTo := range []string{"", "192.0.2.1"} { // The second address belongs to no host.
		named(t, dns, leadsTo)
		waits := &lines{wake: make(chan struct{}, 1), want: "waiting until the name"}
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error)
		go func() { ended <- awaitAddress(ctx, address, slog.New(slog.NewTextHandler(waits, nil))) }()
		waits.await(t)
		cancel()
		if err := <-ended; !errors.Is(err, context.Canceled) {
			t.Errorf("with the name resolving to %q, Start returned %v, want context.Canceled", leadsTo, err)
		}
	}
	named(t, dns, "127.0.0.1")
	if err := awaitAddress(t.Context(), address, slog.New(slog.DiscardHandler)); err != nil {
		t.Error(err)
	}
}
