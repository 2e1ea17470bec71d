package messaging

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/replicate"
)

// route lists the destination queues for one exchange and routing key. It is valid while its
// basis holds. Owned by the connection's reader goroutine.
type route struct {
	exchange, key []byte
	basis         topology.Basis
	relocations   uint64 // value of Metadata.Relocations before the route was computed or last checked
	relocating    bool   // one of the queues is about to be relocated: see relocation.go
	targets       []target
	// varies says that each message needs a route of its own, for example because of its headers. In
	// that case the route has no list of targets.
	varies       bool
	isOfMessage  bool // this is such a route of one message
	exchangeType countedType
	fanout       uint64          // number of queues
	movable      int             // number of queues that can be relocated: those on disk
	counts       *exchangeCounts // nil if the exchange isn't counted
	// mayOutliveName is set if topology.Queue.MayOutliveName holds for one of the queues, except the connection's own. A
	// client means its own exclusive queue, never a successor.
	mayOutliveName bool
	// deduplicated is the op that precedes each enqueue, if the route passes deduplicating exchanges.
	deduplicated []byte
}

// target holds a route's queues in one group.
type target struct {
	buffer *groupBuffer
	queues []entry.QueueID
	quorum replicate.Quorum // the strongest ack quorum among the queues
	// arrival is the highest arrival among the queues: see topology.Queue.PlaceBeforeEpochs.
	arrival uint64
	early   bool // promisesNothing is true for all the queues
}

// size returns the memory used by the route's queue ids, its op and its basis, in bytes.
func (r *route) size() (bytes int) {
	for i := range r.targets {
		bytes += 8 * cap(r.targets[i].queues)
	}
	return bytes + cap(r.deduplicated) + r.basis.Size()
}

// required returns the ack quorum for a publish to t. The headers of the publish can request a
// minimum quorum, which is passed in the parameter least.
func (t *target) required(least replicate.Quorum) replicate.Quorum {
	if least == replicate.QuorumLeader || t.buffer.id >= entry.Volatile {
		return t.quorum
	}
	return t.buffer.submitter.service.quorums.Load().ForPublish(t.quorum, least)
}

// reaches reports whether the route has a queue, in that queue's present group.
func (r *route) reaches(q *topology.Queue) bool {
	return slices.ContainsFunc(r.targets, func(t target) bool { return t.buffer.id == q.Group && slices.Contains(t.queues, q.ID) })
}
