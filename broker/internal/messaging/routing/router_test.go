package routing

import (
	"fmt"
	"testing"

	"github.com/mirrormq/mirrormq/broker/internal/brokertest/fakes"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/access"
	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// idleSubmitter serves routes without queues.
type idleSubmitter struct{ Submitter }

func (idleSubmitter) AdoptRelocations() {}

func newBroker(m Metadata) *Broker {
	return &Broker{Metadata: m, Memory: &budget.Budget{Limit: 1 << 30}}
}

func newRouter(b *Broker) *Router {
	rights := &access.Checker{Topology: b.Metadata, User: "guest", Vhost: "/"}
	return &Router{Broker: b, Access: rights, Submitter: idleSubmitter{}, Vhost: "/"}
}

// BenchmarkRouteCache measures the lookup of a cached route, with one repeated routing key and
// with two alternating keys.
func BenchmarkRouteCache(b *testing.B) {
	broker := newBroker(&fakes.Backend{Topology: topology.New()})
	rt := newRouter(broker)
	keys := [][]byte{[]byte("a"), []byte("b")}
	for name, step := range map[string]int{"same": 0, "other": 1} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for i := 0; b.Loop(); i += step {
				if _, err := rt.Find(nil, keys[i%2]); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// findKeys publishes once with each key of a range.
func findKeys(t *testing.T, rt *Router, first, end int) {
	for key := first; key < end; key++ {
		if _, err := rt.Find(nil, fmt.Append(nil, key)); err != nil {
			t.Fatal(err)
		}
	}
}

func TestOnlyRecurringKeysEnlargeTheCache(t *testing.T) {
	const unique, recurring, passes = 5000, 2000, 10
	rt := newRouter(newBroker(&fakes.Backend{Topology: topology.New()}))
	findKeys(t, rt, 0, unique)
	if len(rt.routes) > fewRoutes {
		t.Errorf("%d routes of unique keys are cached, want at most %d", len(rt.routes), fewRoutes)
	}
	for range passes {
		findKeys(t, rt, unique, unique+recurring)
	}
	if len(rt.routes) != recurring {
		t.Errorf("%d routes are cached, want those of the %d recurring keys", len(rt.routes), recurring)
	}
}

func TestRoutesOfAllConnectionsAreBounded(t *testing.T) {
	broker := newBroker(&fakes.Backend{Topology: topology.New()})
	broker.Memory.Limit = 1000 * routeBytes
	var all []*Router
	for range 20 {
		rt := newRouter(broker)
		all = append(all, rt)
		for range 5 {
			findKeys(t, rt, 0, 500)
		}
	}
	if n := broker.Memory.Used(); n > int64(1000+len(all)*2*fewRoutes)*routeBytes {
		t.Errorf("%d bytes of routes are cached, more than the limit allows", n)
	}
	for _, rt := range all {
		rt.Forget()
	}
	if n := broker.Memory.Used(); n != 0 {
		t.Errorf("%d bytes are counted after all routes were dropped, want 0", n)
	}
}

// BenchmarkRouteAfterChange measures the first publish after a change of the topology that spares its route.
func BenchmarkRouteAfterChange(b *testing.B) {
	broker := newBroker(&changingBackend{Backend: fakes.Backend{Topology: topology.New()}})
	rt := newRouter(broker)
	b.ReportAllocs()
	for b.Loop() {
		if _, err := rt.Find([]byte("amq.topic"), []byte("a")); err != nil {
			b.Fatal(err)
		}
	}
}

// If nobody uses the HTTP API, CountExchanges is never called. The counts of deleted exchanges must
// be dropped even without that call.
func TestCountsOfDeletedExchangesAreForgotten(t *testing.T) {
	broker := newBroker(&fakes.Backend{Topology: topology.New()})
	for i := range 3 * fewExchanges {
		broker.exchanges.of(broker.Metadata, "/", "").In.Add(1)
		broker.exchanges.of(broker.Metadata, "/", fmt.Sprint("deleted ", i)).In.Add(1)
	}
	size := 0
	broker.exchanges.counts.Range(func(any, any) bool { size++; return true })
	if n := broker.exchanges.of(broker.Metadata, "/", "").In.Load(); n != 3*fewExchanges || size > fewExchanges+3 || int64(size) != broker.exchanges.size.Load() {
		t.Errorf("got %d messages, %d exchanges and a recorded size of %d; want %d messages, at most %d exchanges and a matching size", n, size, broker.exchanges.size.Load(), 3*fewExchanges, fewExchanges+3)
	}
	list := []apitypes.Exchange{{Vhost: "/"}, {Vhost: "/", Name: "amq.topic"}}
	broker.CountExchanges(list)
	if list[0].MessageStats.PublishIn != 3*fewExchanges || list[1].MessageStats.PublishIn != 0 || broker.exchanges.size.Load() != 1 {
		t.Errorf("the exchanges are %+v, and %d have counters; want all publishes on the first exchange, and counters for 1 exchange", list, broker.exchanges.size.Load())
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

func TestCachingARouteAgainIsCheapAndKeepsItsCounters(t *testing.T) {
	broker := newBroker(&changingBackend{Backend: fakes.Backend{Topology: topology.New()}})
	rt := newRouter(broker)
	exchange, key := []byte("amq.topic"), []byte("a")
	find := func() {
		if r, err := rt.Find(exchange, key); err != nil || r.Counts == nil {
			t.Fatalf("find returned %v, %v; want a route with counts", r, err)
		}
	}
	find()
	refill := func() {
		rt.last.basis = topology.Basis{} // An empty basis never holds.
		find()
	}
	counts := rt.last.Counts
	all := testing.AllocsPerRun(100, refill)
	route := testing.AllocsPerRun(100, func() { _, _ = rt.make(exchange, topology.Message{Key: key}, nil) })
	if remembered := all - route; remembered > 3 { // Caching allocates the basis, its readings and the key.
		t.Errorf("making a route takes %v allocations and caching it takes %v; want at most 3 for caching", route, remembered)
	}
	if rt.last.Counts != counts {
		t.Error("the exchange got new counters, want the same ones")
	}
}

func TestNamesWithZeroBytesShareNoRoute(t *testing.T) {
	rt := newRouter(newBroker(&fakes.Backend{Topology: topology.New()}))
	if _, err := rt.Find(nil, []byte("a\x00b")); err != nil {
		t.Fatal(err)
	}
	if r, err := rt.Find([]byte("\x00a"), []byte("b")); err == nil {
		t.Errorf("a missing exchange has the route of the exchange %q, want an error", r.Exchange)
	}
}
