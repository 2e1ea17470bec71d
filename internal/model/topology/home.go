package topology

import (
	"encoding/binary"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/wire/varint"
)

// Home says which groups hold a queue's messages. A queue is relocated from group A to group B in the
// following steps. Each step is a compare-and-swap on Home.
//
//	{Group: A}             the queue is in group A
//	{Group: A, Next: B}    publishing is paused until B has the queue's state
//	{Group: B, Former: A}  the queue is in group B, and A forwards its remaining messages
//	{Group: B}             A has no messages of the queue left, and gets no more
type Home struct {
	Group  entry.GroupID
	Next   entry.GroupID // Next and Former are 0 if unused
	Former entry.GroupID
}

func settledIn(g entry.GroupID) Home { return Home{Group: g} }

// IsSettled reports whether the queue is not being relocated.
func (h Home) IsSettled() bool { return h == settledIn(h.Group) }

// Home returns the groups that hold the queue's messages.
func (q *Queue) Home() Home { return Home{q.Group, q.Next, q.Former} }

// Has reports whether group g may hold messages of the queue.
func (q *Queue) Has(g entry.GroupID) bool { return g == q.Group || g == q.Former && q.Former != 0 }

// RelocatedQueue holds two versions of a queue: from before and from after a change of its Home.
type RelocatedQueue struct{ Before, Now *Queue }

type relocateQueue struct {
	id       entry.QueueID
	from, to Home
}

// apply returns Missing if the queue is gone, or if its Home is no longer o.from.
func (o relocateQueue) apply(s *State, fx *Effects) OpResult {
	old := s.queues[o.id]
	if old == nil || old.Home() != o.from {
		return OpResult{Code: Missing}
	}
	if o.to.Group == entry.Topology || old.Group >= entry.Volatile || o.to.Group >= entry.Volatile {
		return OpResult{Code: Invalid, Name: old.Name}
	}
	q := new(Queue)
	*q = *old
	q.Group, q.Next, q.Former = o.to.Group, o.to.Next, o.to.Former
	if q.Group != old.Group && s.formatLevel >= LinkLevel {
		q.Arrival = s.applied
	}
	s.replace(old, q)
	fx.QueuesRelocated = append(fx.QueuesRelocated, RelocatedQueue{old, q})
	if s.hadPolicies { // The new group may have missed a policy change.
		fx.QueuesConfigured = append(fx.QueuesConfigured, q)
	}
	return OpResult{Queue: q}
}

// replace swaps a queue's record (its *Queue) for a new one. The old record stays unchanged, because
// readers may still use it. O(bindings to the queue).
func (s *State) replace(old, q *Queue) {
	s.vhosts[q.Vhost].queues[q.Name] = q
	s.queues[q.ID] = q
	s.inGroup[q.Group]++
	if s.inGroup[old.Group]--; s.inGroup[old.Group] == 0 {
		delete(s.inGroup, old.Group)
	}
	delete(s.relocating, q.ID)
	if !q.Home().IsSettled() {
		s.relocating[q.ID] = q
	}
	for _, b := range *q.in {
		b.source.detach(b)
	}
	for _, b := range *q.in { // Detach all bindings before attaching any, because a leaf of the routing index holds one *Queue for all its bindings to that queue.
		b.queue = q
		b.source.attach(b)
	}
}

func parseHome(r *varint.Reader) Home {
	return Home{
		Group: entry.GroupID(r.Uvarint()), Next: entry.GroupID(r.Uvarint()), Former: entry.GroupID(r.Uvarint()),
	}
}

// AppendRelocateQueue changes a queue's Home with a compare-and-swap.
func AppendRelocateQueue(dst []byte, id entry.QueueID, from, to Home) []byte {
	dst = binary.LittleEndian.AppendUint64(append(dst, byte(opRelocateQueue)), uint64(id))
	for _, at := range [...]Home{from, to} {
		for _, g := range [...]entry.GroupID{at.Group, at.Next, at.Former} {
			dst = binary.AppendUvarint(dst, uint64(g))
		}
	}
	return dst
}
