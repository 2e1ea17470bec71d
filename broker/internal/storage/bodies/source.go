package bodies

import (
	"context"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/slots"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/log"
)

// Source supplies a broker's readers with bodies, from local replicas of groups and from other
// brokers.
type Source struct {
	Config
	// These two channels are semaphores, for outgoing and for incoming fetches.
	fetching chan struct{}
	serving  chan struct{}
	mu       struct {
		sync.Mutex
		served map[servedKey]*served
	}
	shared sharedEntries
	// MendWith sets these two. They are nil for a broker without a log.
	log  *log.Log
	mend func(ctx context.Context, g entry.GroupID, index uint64) error
}

// Config holds a Source's dependencies.
type Config struct {
	base.Runtime
	// Groups holds this broker's replicas of groups. Gateways holds this broker's gateways to all groups.
	Groups   *base.Table[entry.GroupID, *queuegroup.Group]
	Gateways *base.Table[entry.GroupID, *gateway.Client]
	// Inherited returns the last index of a group that a lost site has written, or 0. It may be nil.
	Inherited func(entry.GroupID) uint64
	// IsLate reports whether this broker is so slow that nobody should wait for it. It may be nil.
	IsLate func() bool
	// Peers, Asker and Throttle are nil for a single broker.
	Peers    Peers
	Asker    *gateway.Asker
	Throttle Throttle
}

// Throttle limits the rate at which mirrors catch up.
type Throttle interface {
	// Await waits until a message may be sent, or the context ends. Sent counts the message's bytes.
	Await(context.Context) error
	Sent(size int)
}

// Peers gives access to the other brokers.
type Peers interface {
	gateway.Remote
	// NextRoom returns a channel that is closed when a full lane may have room again, or has broken.
	NextRoom() <-chan struct{}
	// ReachableReplicas returns the reachable brokers that have a replica of a group.
	ReachableReplicas(entry.GroupID) []string
	// OtherReplicas returns all other brokers that have a replica of a group, or are getting one. It also returns
	// the version of the member list that says so.
	OtherReplicas(entry.GroupID) (brokers []string, version uint64)
	// IsVoter reports whether this broker's replica of a group is complete.
	IsVoter(entry.GroupID) bool
	// KeepsReplica reports whether this broker will keep its replica of a group. A replica that is being dropped
	// gets no new entries.
	KeepsReplica(entry.GroupID) bool
	// Trusted reports whether a broker is reachable and takes part in the cluster.
	Trusted(name string) bool
}

func New(config Config) *Source {
	s := &Source{Config: config, fetching: make(chan struct{}, maxFetches), serving: make(chan struct{}, maxFetches)}
	s.mu.served = make(map[servedKey]*served)
	return s
}

// Reader returns a reader for one goroutine. The reader releases the given slot whenever it waits.
// When ctx ends, the reader stops waiting for other brokers.
func (s *Source) Reader(ctx context.Context, slot *slots.Slot) *Reader {
	return &Reader{source: s, context: ctx, slot: slot}
}

// fallsBehind reports whether it is better to fetch a body than to wait until the local replica has its entry.
func (s *Source) fallsBehind(g entry.GroupID) bool {
	if s.Peers == nil {
		return false
	}
	isLate := s.IsLate != nil && s.IsLate()
	return !s.Peers.KeepsReplica(g) || (isLate && len(s.Peers.ReachableReplicas(g)) > 0)
}

// isInherited reports whether a lost site has written a message's entry.
func (s *Source) isInherited(g entry.GroupID, ref entry.Ref) bool {
	return s.Inherited != nil && ref.Index <= s.Inherited(g)
}
