package replica

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// These methods say how far a queue's move has come. They ask two sources: the group's log, and the queue's record in
// the local topology, which may lag behind the log. topology.Move lists the steps.

// IsAtRest reports whether this group alone has the queue's consumers. That is still so while the queue is copied.
func (r *Replica) IsAtRest(id entry.QueueID) bool {
	q := r.Record(id)
	return q != nil && !r.IsSealed(id) && (q.Move.To != 0 || r.IsOnlyHome(q))
}

// IsMoving reports whether another group may have the queue too. It is not just the opposite of IsAtRest: if the local
// topology lacks the queue, IsAtRest is false, while IsMoving goes by the group's log.
func (r *Replica) IsMoving(id entry.QueueID) bool {
	info, _ := r.State.Queue(id)
	q := r.Record(id)
	return info.Sealed || info.Arriving || (q != nil && !r.IsOnlyHome(q))
}

// IsElsewhere reports whether the topology assigns the queue to another group. A lagging topology may still show the
// hold after the queue has come here, so a queue whose Next is this group doesn't count.
func (r *Replica) IsElsewhere(id entry.QueueID) bool {
	q := r.Record(id)
	return q != nil && q.Group != r.ID && q.Next != r.ID
}

// IsArriving reports whether the queue has come from another group, and that move has not ended.
func (r *Replica) IsArriving(id entry.QueueID) bool {
	info, _ := r.State.Queue(id)
	return info.Arriving
}

// IsSealed reports whether a move keeps the queue from delivering in this group.
func (r *Replica) IsSealed(id entry.QueueID) bool {
	info, _ := r.State.Queue(id)
	return info.Sealed
}

// IsOnlyHome reports whether a queue's record names this group and no other.
func (r *Replica) IsOnlyHome(q *topology.Queue) bool { return q.Home() == topology.Home{Group: r.ID} }
