package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The other parts learn from this file how far a queue's relocation has come. The answer has two sources. The topology
// has the queue's record, whose Home names up to three groups. Each group's log has the ops that concern that group.
// The local topology may lag behind the logs.
//
// A move from format level 7 on (moves.go) matters here only while the queue is frozen, which counts as sealed. Below
// that level, a queue went from group A to group B in these steps. The last column says how the methods' results change.
//
//	source     step                          results
//	topology   Home{Group: A}                in A, isAtRest is true
//	topology   Home{Group: A, Next: B}       in A, isAtRest ends, and isMoving begins
//	A's log    Seal: clients get nothing     in A, isSealed begins
//	B's log    TakeOver creates the queue    in B, isArriving and carriesDelayed begin; isMoving is true
//	topology   Home{Group: B, Former: A}     in A, isElsewhere begins
//	A's log    Depart: the carrying begins   in A, hasDeparted and carriesDelayed begin
//	B's log    Arrived                       in B, isArriving ends, but delayed messages may still follow
//	topology   Home{Group: B}                in B, isAtRest begins, and isMoving ends

var errSealed = errors.New("the queue is moving to another group: try again")

// ErrInTransit is returned while a queue's delayed messages are on their way to another group.
var ErrInTransit = errors.New("the queue is changing its group: try again")

// isAtRest reports whether this group alone has the queue's consumers. An auto-delete queue is deleted only then.
func (rel *relocations) isAtRest(id entry.QueueID) bool {
	q := rel.replica.Record(id)
	return q != nil && !rel.isSealed(id) && (q.Move.To != 0 || staysIn(q, rel.replica.ID))
}

// isMoving reports whether another group may have the queue too. The timer for x-expires begins anew meanwhile.
// isMoving is not just the opposite of isAtRest: if the local topology lacks the queue, isAtRest is false, while
// isMoving goes by the group's log.
func (rel *relocations) isMoving(id entry.QueueID) bool {
	info, _ := rel.replica.State.Queue(id)
	record := rel.replica.Record(id)
	return info.Sealed || info.Arriving || (record != nil && !staysIn(record, rel.replica.ID))
}

// isElsewhere reports whether the topology assigns the queue to another group, so that its consumers must follow it.
// In group B, a lagging topology may still say {Group: A, Next: B} after the queue has come. So a queue whose Next is
// this group doesn't count as elsewhere.
func (rel *relocations) isElsewhere(id entry.QueueID) (elsewhere bool) {
	rel.replica.Topology.View(func(s *topology.State) {
		q := s.QueueByID(id)
		elsewhere = q != nil && q.Group != rel.replica.ID && q.Next != rel.replica.ID
	})
	return elsewhere
}

// isArriving reports whether messages may still come from the queue's former group.
func (rel *relocations) isArriving(q entry.QueueID) bool {
	info, _ := rel.replica.State.Queue(q)
	return info.Arriving
}

// getAwaitsArrival reports whether basic.get waits for the messages that are coming from a queue's former group.
// basic.get doesn't wait if the queue is ordered by key, because that could deadlock. The relocation of such a queue
// waits until its unacked messages are settled. The asking client may hold one of them, and may not settle it before
// its basic.get is answered.
func (rel *relocations) getAwaitsArrival(q entry.QueueID) bool {
	info, _ := rel.replica.State.Queue(q)
	return info.Arriving && info.Settings.GroupHeader == "" // GroupHeader names the header with the key.
}

// isSealed reports whether a queue has begun to leave this group, so that the consumers of clients get nothing more
// from it here.
func (rel *relocations) isSealed(q entry.QueueID) bool {
	info, _ := rel.replica.State.Queue(q)
	return info.Sealed
}

// hasDeparted reports whether the op Depart is applied to a queue. From then on, this group only hands the queue's
// remaining messages to the new group.
func (rel *relocations) hasDeparted(q entry.QueueID) bool { return rel.replica.State.Departed(q) }

// carriesDelayed reports whether a queue's delayed messages are on their way between two groups.
func (rel *relocations) carriesDelayed(q entry.QueueID) bool {
	return rel.replica.State.DelayedInTransit(q)
}

// staysIn reports whether a queue's record names the given group, and neither a next nor a former one.
func staysIn(q *topology.Queue, group entry.GroupID) bool {
	return q.Group == group && q.Next == 0 && q.Former == 0
}
