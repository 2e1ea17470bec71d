package routing

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/messaging/budget"
	"github.com/mirrormq/mirrormq/broker/internal/node/freshness"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Broker holds the settings, the memory and the counters that all Routers of a broker share. Safe from any goroutine.
type Broker struct {
	Metadata       Metadata
	Cluster        Cluster
	Quorums        *atomic.Pointer[queueargs.AckQuorums]
	Memory         *budget.Budget // of all cached routes
	PublishTimeout time.Duration  // how long a publish waits for the topology; 0 or less for no limit
	// Leads reports whether this broker leads a queue, for exchanges that prefer local queues. It runs while the
	// topology is locked, and may be nil.
	Leads func(*topology.Queue) bool
	// IsLate reports whether changes of the topology don't wait for this broker, because it is sick. It may be nil.
	IsLate func() bool
	// DeclareQueue creates a queue of the broker itself, unless it exists.
	DeclareQueue func(topology.Queue) error

	Types     TypeCounts
	exchanges countedExchanges
}

// Metadata gives this broker's copy of the topology, and brings it up to date. All methods are safe from any goroutine.
type Metadata interface {
	// View runs f under the topology's read lock.
	View(f func(*topology.State))
	// Version returns a number that changes with every change of the topology. While the number is the same, a
	// cached route needs no check. After a change, the route is still valid unless the change has touched a part of
	// the topology from which the route was computed (topology.Basis).
	Version() uint64
	// Relocations returns a number that changes with every step of a queue's relocation. That number
	// changes before Version does.
	Relocations() uint64
	// MayLag reports whether another broker may answer a change before this one has it.
	MayLag() bool
	// BeginRefresh returns a channel that is closed once the local topology has all changes that were committed
	// before the call. Refresh waits for that.
	BeginRefresh() <-chan struct{}
	Refresh(context.Context) error
	// BeginProof is like BeginRefresh, but covers only the changes that were answered, and is faster.
	BeginProof() *freshness.Proof
}

// Cluster is this broker's view of the others. Its methods must not block.
type Cluster interface {
	// LacksMajority reports whether this broker can't reach a majority of a group's voters.
	LacksMajority(entry.GroupID) bool
	// NextChange returns a channel that is closed when a majority or a leader may have come or gone.
	NextChange() <-chan struct{}
}

// IsPartitioned reports whether the other brokers may have added queues and bindings that this broker
// doesn't know.
func (b *Broker) IsPartitioned() bool { return b.Cluster.LacksMajority(entry.Topology) }

func (b *Broker) isLate() bool { return b.IsLate != nil && b.IsLate() }

// CurrentRecord returns the topology's current record of q, or q itself if the queue was deleted.
func (b *Broker) CurrentRecord(q *topology.Queue) *topology.Queue {
	b.Metadata.View(func(state *topology.State) {
		if now := state.QueueByID(q.ID); now != nil {
			q = now
		}
	})
	return q
}
