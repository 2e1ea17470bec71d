package topology

import (
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// Survive turns s into the state of a new cluster with the given members. A broker uses it to
// continue after the other brokers are lost. Survive deletes all in-memory queues. It also stops
// all links, because the other brokers may merely be unreachable and still be running those links.
// REQUIRES: no concurrent use of s.
func (s *State) Survive(members *memberlist.Members) {
	fx := new(Effects)
	for _, q := range s.registry.All() {
		if q.EndsWithBroker() {
			s.carryOut(deleteQueue{q.Vhost, q.Name, q.ID}, fx)
		}
	}
	// A link runs only while its parameter has an owner, the user whose rights it uses. So clearing all owners
	// stops all links. That is not needed if the caller promotes a standby, and has set LinksStopped: this flag
	// stops the links too. The owners then stay, so that one command can start all links again.
	if !members.LinksStopped {
		s.parameters.Disown(func(string) bool { return true })
	}
	s.links.Clear()     // Forget which broker ran each link.
	clear(s.admissions) // Changes must not wait for the brokers that the old cluster had admitted.
	s.members = members
	s.formatLevel = max(s.formatLevel, LowestLevel) // This release writes no lower level.
}

// MayRevive reports whether a promoted standby may register a queue again for the sake of its messages. The broker's
// own queues and those of MQTT's sessions have no use without their owners.
func (q *Queue) MayRevive() bool { return !q.IsInternal() && !isSessionQueue(q.Name) }

// Revive registers a queue like q, without bindings and regardless of the queue limit. It creates the vhost if that
// is gone. REQUIRES: no concurrent use of s, and no queue has q's name or id.
func (s *State) Revive(q *Queue, g entry.GroupID) *Queue {
	if s.vhosts[q.Vhost] == nil {
		s.addVhost(Vhost{Name: q.Vhost})
	}
	revived := q.withoutPlace()
	revived.Group = g
	s.addQueue(s.vhosts[q.Vhost], revived, new(Effects))
	return revived
}

// Settle ends a queue's relocation, if any, and records that the given group has the queue.
// REQUIRES: no concurrent use of s, and q is the queue's current record.
func (s *State) Settle(q *Queue, g entry.GroupID) {
	if q.Home() != settledIn(g) || q.IsMoving() {
		next := *q
		next.Move = Move{}
		s.rehome(q, &next, settledIn(g), new(Effects))
	}
}
