package routing

import (
	"math"
	"sync"
	"sync/atomic"
	"unique"

	"github.com/mirrormq/mirrormq/internal/model/apitypes"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// ExchangeCounts holds the counters of one exchange, for this broker's clients.
type ExchangeCounts struct {
	Name string // never changes

	In       atomic.Uint64 // published messages
	Out      atomic.Uint64 // messages that were routed to queues
	Unrouted atomic.Uint64 // unroutable publishes since package incidents last collected this count

	Confirmed, Returned, Dropped atomic.Uint64 // as Confirm, ReturnUnroutable and DropUnroutable in figures.Counters
}

type exchangeKey struct{ vhost, name string }

// fewExchanges is a margin: after a cleanup, the map of counts may grow to twice its size plus this
// many entries before it triggers the next cleanup.
const fewExchanges = 1000

// countedExchanges holds the counts of all exchanges that clients publish to. Routes keep pointers
// to the counts. A change of the topology may cause many routes to be rebuilt, so the lookup must be cheap.
// A lookup takes no lock, and it doesn't allocate, because the keys are unique.Handle values.
type countedExchanges struct {
	counts    sync.Map     // *ExchangeCounts, by unique.Handle[exchangeKey]
	size      atomic.Int64 // number of entries in the map
	threshold atomic.Int64 // above this size, the counts of deleted exchanges are dropped
}

// of is a lookup that returns an exchange's counts. When the exchange is deleted, both the counts
// and the routes that point to them are dropped.
func (x *countedExchanges) of(m Metadata, vhost, name string) *ExchangeCounts {
	key := unique.Make(exchangeKey{vhost, name})
	counts, known := x.counts.Load(key)
	if !known {
		if counts, known = x.counts.LoadOrStore(key, &ExchangeCounts{Name: key.Value().name}); !known {
			x.bound(m, x.size.Add(1))
		}
	}
	return counts.(*ExchangeCounts)
}

// bound drops the counts of deleted exchanges when the map has grown a lot since the last cleanup.
// CountExchanges drops such counts too, but it is never called if nobody monitors the broker.
func (x *countedExchanges) bound(m Metadata, size int64) {
	// The swap raises the threshold for the time of the cleanup, so that only one goroutine cleans up.
	if threshold := x.threshold.Load(); size > threshold && x.threshold.CompareAndSwap(threshold, math.MaxInt64) {
		x.forgetDeleted(m)
		x.threshold.Store(2*x.size.Load() + fewExchanges)
	}
}

// forgetDeleted drops the counts of deleted exchanges. It takes the topology's lock separately for
// each exchange. A topology change, and the publishers that wait for that change, therefore need
// not wait for the whole scan.
func (x *countedExchanges) forgetDeleted(m Metadata) {
	x.counts.Range(func(key, _ any) bool {
		exchange := key.(unique.Handle[exchangeKey]).Value()
		m.View(func(s *topology.State) { // Without the lock, the exchange could be redeclared between the check and the delete.
			if s.Exchange(exchange.vhost, exchange.name) == nil {
				if _, was := x.counts.LoadAndDelete(key); was {
					x.size.Add(-1)
				}
			}
		})
		return true
	})
}

// CountExchanges fills in the exchanges' publish counts for this broker's clients. It is
// O(exchanges) and blocks no publisher.
func (b *Broker) CountExchanges(exchanges []apitypes.Exchange) {
	b.exchanges.forgetDeleted(b.Metadata)
	published := make(map[exchangeKey]*ExchangeCounts)
	b.exchanges.counts.Range(func(key, counts any) bool {
		published[key.(unique.Handle[exchangeKey]).Value()] = counts.(*ExchangeCounts)
		return true
	})
	for i := range exchanges {
		x := &exchanges[i]
		if counts := published[exchangeKey{x.Vhost, x.Name}]; counts != nil {
			x.MessageStats.PublishIn, x.MessageStats.PublishOut = counts.In.Load(), counts.Out.Load()
			x.Confirmed, x.Returned, x.Dropped = counts.Confirmed.Load(), counts.Returned.Load(), counts.Dropped.Load()
		}
	}
}
