package topology

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// Registry owns the indexes over the queues of all vhosts: by id, by owner and by group.
type Registry struct {
	byID       map[entry.QueueID]*Queue
	owned      map[string]map[entry.QueueID]*Queue // the exclusive queues, by owner
	relocating map[entry.QueueID]*Queue
	inGroup    map[entry.GroupID]int  // the number of queues in each group
	streamsIn  map[entry.GroupID]int  // like inGroup, for streams alone
	ofVhost    map[vhostGroup]int     // like inGroup, for each vhost, and without the streams
	pinned     map[entry.QueueID]bool // see AppendPinQueue
	ordinal    uint64                 // the Queue.ordinal of the most recently declared queue
}

type vhostGroup struct {
	vhost string
	group entry.GroupID
}

func newRegistry() Registry {
	return Registry{
		byID:       make(map[entry.QueueID]*Queue),
		owned:      make(map[string]map[entry.QueueID]*Queue),
		relocating: make(map[entry.QueueID]*Queue),
		inGroup:    make(map[entry.GroupID]int),
		streamsIn:  make(map[entry.GroupID]int),
		ofVhost:    make(map[vhostGroup]int),
		pinned:     make(map[entry.QueueID]bool),
	}
}

// Registry returns the queues of all vhosts.
func (s *State) Registry() *Registry { return &s.registry }

// add registers a new queue, and gives it its ordinal.
func (r *Registry) add(q *Queue) {
	if q.Exclusive {
		if r.owned[q.Owner] == nil {
			r.owned[q.Owner] = make(map[entry.QueueID]*Queue)
		}
		r.owned[q.Owner][q.ID] = q
	}
	r.ordinal++
	q.ordinal = r.ordinal
	r.byID[q.ID] = q
	r.countInGroup(q, 1)
}

// replace swaps a queue's record for its copy q after a step of a relocation, which may have changed the queue's
// group.
func (r *Registry) replace(old, q *Queue) {
	r.byID[q.ID] = q
	r.countInGroup(q, 1)
	r.countInGroup(old, -1)
	delete(r.relocating, q.ID)
	if q.IsMoving() {
		r.relocating[q.ID] = q
	}
}

// forget removes a queue from the registry. The queue has already been removed from its vhost.
func (r *Registry) forget(q *Queue) {
	delete(r.byID, q.ID)
	delete(r.relocating, q.ID)
	delete(r.pinned, q.ID)
	r.countInGroup(q, -1)
	delete(r.owned[q.Owner], q.ID)
	if len(r.owned[q.Owner]) == 0 {
		delete(r.owned, q.Owner)
	}
}

// countInGroup adds n to the counts of a queue's group.
func (r *Registry) countInGroup(q *Queue, n int) {
	addToCount(r.inGroup, q.Group, n)
	if q.IsStream() {
		addToCount(r.streamsIn, q.Group, n)
	} else {
		addToCount(r.ofVhost, vhostGroup{q.Vhost, q.Group}, n)
	}
}

func addToCount[K comparable](counts map[K]int, key K, n int) {
	counts[key] += n
	if counts[key] == 0 {
		delete(counts, key)
	}
}

// Len returns the number of queues in all vhosts. O(1).
func (r *Registry) Len() int { return len(r.byID) }

// QueuesIn returns the number of queues in a group.
func (r *Registry) QueuesIn(g entry.GroupID) int { return r.inGroup[g] }

// StreamsIn returns the number of streams in a group.
func (r *Registry) StreamsIn(g entry.GroupID) int { return r.streamsIn[g] }

// VhostQueuesIn returns the number of a vhost's queues in a group, without the streams.
func (r *Registry) VhostQueuesIn(vhost string, g entry.GroupID) int {
	return r.ofVhost[vhostGroup{vhost, g}]
}

// IsPinned reports whether an operator has chosen a queue's group.
func (r *Registry) IsPinned(q entry.QueueID) bool { return r.pinned[q] }

// HasPins reports whether any queue is pinned.
func (r *Registry) HasPins() bool { return len(r.pinned) > 0 }

// All lists the queues of all vhosts in the order of their declaration.
// O(n log n).
func (r *Registry) All() []*Queue {
	return slices.SortedFunc(maps.Values(r.byID), compareOrdinals)
}

// Unsorted lists the queues of all vhosts in any order. O(n).
func (r *Registry) Unsorted() []*Queue {
	return slices.AppendSeq(make([]*Queue, 0, len(r.byID)), maps.Values(r.byID))
}

// Relocating lists the queues that are being relocated, in declaration order.
func (r *Registry) Relocating() []*Queue {
	if len(r.relocating) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(r.relocating), compareOrdinals)
}

// OwnedBy lists a connection's exclusive queues.
func (r *Registry) OwnedBy(owner string) []*Queue {
	return slices.SortedFunc(maps.Values(r.owned[owner]), compareOrdinals)
}

// TraceStreams returns the streams of all traces, in any order. O(queues).
func (r *Registry) TraceStreams() (list []*Queue) {
	for _, q := range r.byID {
		if traces.IsStream(q.Name) {
			list = append(list, q)
		}
	}
	return list
}
