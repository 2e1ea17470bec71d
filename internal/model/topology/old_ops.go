package topology

import "github.com/mirrormq/mirrormq/internal/model/entry"

// This file applies the ops that no broker submits any more. Old logs have them, so they must keep their meaning.

// deleteVolatile deletes a broker's volatile (in-memory) queues, except those declared during the given boot (one
// run of the broker). No broker writes this op any more, but old logs have it. They must replay identically, so the op
// covers only the first in-memory group, entry.Volatile. O(queues).
type deleteVolatile struct {
	broker string
	boot   uint64
}

func (o deleteVolatile) apply(s *State, fx *Effects) OpResult {
	return s.vhosts.removeQueues(func(yield func(*Queue) bool) {
		for _, q := range s.registry.byID {
			if q.inFirstVolatileGroup() && q.Broker == o.broker && q.Boot != o.boot && !yield(q) {
				return
			}
		}
	}, fx)
}

// inFirstVolatileGroup reports whether the queue is in the memory of broker number 1, whose group for such queues is
// entry.Volatile. The op deleteVolatile in old logs selects its queues by this test, and must replay identically.
// InMemory covers the in-memory queues of all brokers.
func (q *Queue) inFirstVolatileGroup() bool { return q.Group == entry.Volatile }

// apply returns Missing if the queue is gone, if its Home is no longer o.from, or if it has an epoch.
// From HoldEpochLevel on, the op can only end a relocation that began below that level.
func (o relocateQueue) apply(s *State, fx *Effects) OpResult {
	old := s.registry.byID[o.id]
	if old == nil || old.Home() != o.from || old.Epoch != 0 {
		return OpResult{Code: Missing}
	}
	if s.formatLevel >= HoldEpochLevel && !o.ends() {
		return OpResult{Code: Missing}
	}
	q := *old
	return s.rehome(old, &q, o.to, fx)
}

// ends reports whether the op leaves the queue settled in its present group.
func (o relocateQueue) ends() bool { return o.to == settledIn(o.from.Group) }
