package messaging

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// BenchmarkRouteCache measures the lookup of a cached route, with one repeated routing key and
// with two alternating keys.
func BenchmarkRouteCache(b *testing.B) {
	s := newTestService(topology.New(), nil)
	c := newPublisher(s)
	keys := [][]byte{[]byte("a"), []byte("b")}
	for name, step := range map[string]int{"same": 0, "other": 1} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i += step {
				if _, err := c.router.find(nil, keys[i%2]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

func TestRoutesOfAllConnectionsAreBounded(t *testing.T) {
	s := newTestService(topology.New(), nil)
	s.held.Routes.Limit = 1000 * routeBytes
	var all []*Connection
	for range 20 {
		c := newClient(s, nil)
		all = append(all, c)
		for key := range 500 {
			if _, err := c.router.find(nil, fmt.Append(nil, key)); err != nil {
				t.Fatal(err)
			}
		}
	}
	if n := s.held.Routes.Used(); n > int64(1000+len(all)*2*fewRoutes)*routeBytes {
		t.Errorf("%d bytes of routes are cached, more than the limit allows", n)
	}
	for _, c := range all {
		c.router.forget()
	}
	if n := s.held.Routes.Used(); n != 0 {
		t.Errorf("%d bytes are counted after all routes were dropped, want 0", n)
	}
}

// changingBackend returns a new topology version on every call.
type changingBackend struct {
	fakes.Backend
	version uint64
}

func (b *changingBackend) Version() uint64 {
	b.version++
	return b.version
}

func newPublisher(s *Service) *Connection { return newClient(s, nil) }

// BenchmarkRouteAfterChange measures the first publish after a change of the topology that spares its route.
func BenchmarkRouteAfterChange(b *testing.B) {
	s := newTestService(nil, nil)
	s.useMetadata(&changingBackend{Backend: fakes.Backend{Topology: topology.New()}})
	c := newPublisher(s)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.router.find([]byte("amq.topic"), []byte("a")); err != nil {
			b.Fatal(err)
		}
	}
}

// Clients that declare temporary queues change the topology thousands of times a minute.
func TestRoutingAfterTopologyChangeTakesNoServerLock(t *testing.T) {
	s := newTestService(nil, nil)
	s.useMetadata(&changingBackend{Backend: fakes.Backend{Topology: topology.New()}})
	c := newPublisher(s)
	s.connections.mu.Lock() // A publish that needs this lock would deadlock.
	defer s.connections.mu.Unlock()
	exchange, key := []byte("amq.topic"), []byte("a")
	find := func() {
		if r, err := c.router.find(exchange, key); err != nil || r.counts == nil {
			t.Fatalf("find returned %v, %v; want a route with counts", r, err)
		}
	}
	find()
	refill := func() {
		c.router.last.basis = topology.Basis{} // An empty basis never holds.
		find()
	}
	counts := c.router.last.counts
	all := testing.AllocsPerRun(100, refill)
	route := testing.AllocsPerRun(100, func() { _, _ = c.router.make(exchange, topology.Message{Key: key}) })
	if remembered := all - route; remembered > 3 { // Caching allocates the basis, its readings and the key.
		t.Errorf("making a route takes %v allocations and caching it takes %v; want at most 3 for caching", route, remembered)
	}
	if c.router.last.counts != counts {
		t.Error("the exchange got new counters, want the same ones")
	}
}

// If nobody uses the HTTP API, CountExchanges is never called. The counts of deleted exchanges must
// be dropped even without that call.
func TestCountsOfDeletedExchangesAreForgotten(t *testing.T) {
	s := newTestService(topology.New(), nil)
	for i := range 3 * fewExchanges {
		s.exchanges.of(s.metadata, "/", "").in.Add(1)
		s.exchanges.of(s.metadata, "/", fmt.Sprint("deleted ", i)).in.Add(1)
	}
	size := 0
	s.exchanges.counts.Range(func(any, any) bool { size++; return true })
	if n := s.exchanges.of(s.metadata, "/", "").in.Load(); n != 3*fewExchanges || size > fewExchanges+3 || int64(size) != s.exchanges.size.Load() {
		t.Errorf("got %d messages, %d exchanges and a recorded size of %d; want %d messages, at most %d exchanges and a matching size", n, size, s.exchanges.size.Load(), 3*fewExchanges, fewExchanges+3)
	}
	list := []apitypes.Exchange{{Vhost: "/"}, {Vhost: "/", Name: "amq.topic"}}
	s.CountExchanges(list)
	if list[0].MessageStats.PublishIn != 3*fewExchanges || list[1].MessageStats.PublishIn != 0 || s.exchanges.size.Load() != 1 {
		t.Errorf("the exchanges are %+v, and %d have counters; want all publishes on the first exchange, and counters for 1 exchange", list, s.exchanges.size.Load())
	}
}
