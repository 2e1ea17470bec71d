package routing

import (
	"slices"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// countedTypes lists the exchange types whose publishes are counted by type. It omits AMQP's own types, so that
// ordinary publishers don't contend for one more atomic counter.
var countedTypes = [...]string{
	topology.ConsistentHashKind, topology.ModulusHashKind, topology.RandomKind, topology.LocalRandomKind,
	topology.RecentHistoryKind, topology.DelayedKind, topology.DeduplicationKind,
}

// CountedType is an index in countedTypes plus 1, or 0 for a type that is not counted.
type CountedType uint8

func countedTypeOf(x *topology.Exchange) CountedType {
	return CountedType(slices.Index(countedTypes[:], x.Kind) + 1)
}

// TypeCounts holds the counts of each type in countedTypes. Sums of ExchangeCounts can't
// replace them, because such a sum falls when an exchange is deleted.
type TypeCounts [len(countedTypes)]struct{ published, unroutable atomic.Uint64 }

// Add adds to the counts of a type. REQUIRES: t is not 0.
func (c *TypeCounts) Add(t CountedType, traffic figures.ExchangeTraffic) {
	c[t-1].published.Add(traffic.Published)
	c[t-1].unroutable.Add(traffic.Unroutable)
}

// Read returns the counts by the types' names.
func (c *TypeCounts) Read() map[string]figures.ExchangeTraffic {
	byName := make(map[string]figures.ExchangeTraffic, len(c))
	for i, name := range countedTypes {
		byName[name] = figures.ExchangeTraffic{Unroutable: c[i].unroutable.Load(), Published: c[i].published.Load()}
	}
	return byName
}
