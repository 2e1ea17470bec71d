package routing

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// Route holds the destination queues of one exchange and routing key. The connection's reader owns it.
type Route struct {
	Exchange, Key []byte
	Targets       []Target
	Fanout        uint64 // the number of queues
	Movable       int    // the number of queues on disk
	// Varies says that each message needs a route of its own, for example because of its headers. Targets is then empty.
	Varies bool
	// Deduplicated is an encoded op, or nil if the route passes no deduplicating exchange. The queues behind such an
	// exchange detect the duplicates for it, so this op precedes each enqueue and names those exchanges.
	Deduplicated []byte
	// Served is an encoded entry.Served, or "" unless the route has both a delay queue and other queues.
	Served string

	Relocations uint64 // the value of Metadata.Relocations before the route was computed or last checked
	Relocating  bool   // one of the queues is about to be relocated

	ExchangeType CountedType
	Counts       *ExchangeCounts // nil if the exchange isn't counted

	history *rerouting // nil unless one of the queues is a history

	basis       topology.Basis // the parts of the topology that the route depends on
	delays      bool           // the exchange holds delayed messages
	isOfMessage bool           // the route was computed for one message, and is not cached
	isReused    bool           // the route counts in Router.reused
	// mayOutliveName is set if a new queue may get the name of one of the route's queues, while the old queue's
	// group still accepts publishes for it. A publish by an outdated route would then reach the old queue without an
	// error. The connection's own exclusive queues don't count, because their client never means a later queue of the
	// same name.
	mayOutliveName bool
}

// Finder finds the queues of one message, in place of topology.State.RouteMessage. It runs under the topology's lock.
type Finder func(s *topology.State, vhost string, exchange []byte, m topology.Message, dst []*topology.Queue) ([]*topology.Queue, bool, error)

// Target holds a route's queues in one group.
type Target struct {
	Buffer Buffer
	Queues []entry.QueueID
	Quorum replicate.Quorum // the strongest ack quorum among the queues
	Early  bool             // all the queues let a publish take effect before its fsync
	// HasHistory is set if one of the queues is an exchange's history: see Route.Entrant.
	HasHistory bool
	// Arrival keeps a group from dropping an idempotent producer's retry that one of its queues still needs. Suppose
	// that group A has stored a publish, group B has not, and B's queue is then relocated to A. A knows the producer's
	// name and sequence number, and would drop the retry as a duplicate. So in a publish to several queues, the
	// producer's name includes this number: the index of the topology's entry that last brought one of these queues to
	// the group. After the relocation, A sees the retry under a new name, and accepts it.
	//
	// The number counts only the relocations that were made while the format level was below topology.HoldEpochLevel.
	// From that level on, a group knows which of its queues have a publish. For a queue without such an old
	// relocation, the number is 0.
	Arrival uint64 // the highest value among the queues
}

// Buffer collects a connection's publishes to one group. A route keeps it, so that a publish needs no lookup.
type Buffer interface{ GroupID() entry.GroupID }

// size returns the memory used by the route's queue ids, its op and its basis, in bytes.
func (r *Route) size() (bytes int) {
	for i := range r.Targets {
		bytes += 8 * cap(r.Targets[i].Queues)
	}
	return bytes + cap(r.Deduplicated) + len(r.Served) + r.basis.Size()
}

// reaches reports whether the route has a queue, in that queue's present group.
func (r *Route) reaches(q *topology.Queue) bool {
	return slices.ContainsFunc(r.Targets, func(t Target) bool { return t.Buffer.GroupID() == q.Group && slices.Contains(t.Queues, q.ID) })
}
