package queuegroup

import (
	"errors"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// The other parts learn from this file how far a queue's relocation has come. The group's log and the topology each
// hold a part of the answer, and the local topology may lag.
//
// In the topology, a queue's record names up to three groups, which together are its Home. Group has the queue. Next
// is the destination, until the relocation switches the groups. Former is the old group after that switch, while it
// still forwards messages.
//
// In the old group's log, the queue is first sealed, and then departs. In the new group's log, it is arriving until
// the old group's messages have come.

var errSealed = errors.New("the queue is moving to another group: try again")

// ErrInTransit is returned while a queue's delayed messages are on their way to another group.
var ErrInTransit = errors.New("the queue is changing its group: try again")

// isAtRest reports whether a queue is in this group, and no relocation is under way.
func (rel *relocations) isAtRest(id entry.QueueID) (is bool) {
	rel.replica.Topology.View(func(s *topology.State) {
		q := s.QueueByID(id)
		is = q != nil && q.Home() == topology.Home{Group: rel.replica.ID}
	})
	return is
}

// isMoving reports whether another group may have the queue too. It is not just the opposite of isAtRest: if the
// local topology lacks the queue, isAtRest is false, while isMoving goes by the group's log.
func (rel *relocations) isMoving(id entry.QueueID) bool {
	info, _ := rel.replica.State.Queue(id)
	record := rel.replica.Record(id)
	return info.Sealed || info.Arriving || (record != nil && record.Home() != topology.Home{Group: rel.replica.ID})
}

// isElsewhere reports whether the topology assigns the queue to another group. The local topology may lag, and still
// name the old group of a queue that has come here. But it then names this group as the destination (the field
// Next), so such a queue doesn't count as elsewhere.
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
