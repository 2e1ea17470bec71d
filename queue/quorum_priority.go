package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// A level holds the messages of one priority. Its number is called its rank, and forms the top bits of their ids.
//
// A queue with Settings.QuorumPriorities has the priorities 0 to 31, and a message without a priority
// counts as 4. Most such queues never see another priority. So rank 0 is the level of priority 4, and
// the other levels exist only once a message needs one of them:
//
//	priority   4   31 … 5   3 … 0
//	rank       0    1 … 27  28 … 31
//
// The machine sets Settings.MaxPriority when it adds the levels. Checkpoints and the op Adopt
// therefore treat the queue like any other queue with priorities.
const (
	// defaultPriority is the priority of a message that has none, in a queue with QuorumPriorities.
	defaultPriority       = 4
	highestQuorumPriority = 31
	// lastHighRank (27) is the last rank whose priority is above the default.
	lastHighRank = highestQuorumPriority - defaultPriority
)

// rankRun is a run of ranks that are served in ascending order.
type rankRun struct{ first, last int }

// quorumOrder lists the ranks in the order of delivery.
var quorumOrder = [...]rankRun{{1, lastHighRank}, {0, 0}, {lastHighRank + 1, highestQuorumPriority}}

// quorumRank returns the rank of a priority.
func quorumRank(priority uint8) int {
	switch p := int(min(priority, highestQuorumPriority)); {
	case p > defaultPriority:
		return highestQuorumPriority + 1 - p
	case p < defaultPriority:
		return highestQuorumPriority - p
	}
	return 0
}

// quorumPriority returns the priority of a rank. It is the inverse of quorumRank.
func quorumPriority(rank int) uint8 {
	switch {
	case rank == 0:
		return defaultPriority
	case rank <= lastHighRank:
		return uint8(highestQuorumPriority + 1 - rank)
	}
	return uint8(highestQuorumPriority - rank)
}

// addQuorumLevels is called before an enqueue whose priority is not the default. It adds the levels to each target
// queue that has QuorumPriorities and still has only one level.
func (qs *queueSet) addQuorumLevels(op *Op, fx *Effects) {
	for i := range op.Queues() {
		q := qs.find(op.QueueAt(i))
		if q == nil || !q.settings.QuorumPriorities || q.lower != nil {
			continue
		}
		q.settings.MaxPriority = highestQuorumPriority
		q.addLowerLevels()
		for i := range q.lower {
			// If a queue is recreated after a crash, its ids contain a number called the generation, so that they
			// differ from its earlier ids: see recreate.go. Copy those bits from rank 0 to the new level.
			q.lower[i].Last += q.Last & (generations << generationShift)
			// A relocated queue records, for each level, the last id that may come from its former group.
			if q.arrival != nil {
				q.arrival.limits = append(q.arrival.limits, q.lower[i].Last)
			}
		}
		fx.leveled = append(fx.leveled, q.id)
	}
}

// addQuorumLevels gives the dispatcher the levels that the machine has just added, unless it has them.
func (dq *dispatchQueue) addQuorumLevels() {
	if dq.lower != nil {
		return
	}
	dq.addLowerLevels()
	for i := range dq.lower {
		// A message with a TTL of 0 gets one chance of delivery before it expires, and "checked" is the id up to
		// which the messages have had that chance. addLowerLevels has set the field to the level's newest id. But
		// all messages of the level came with this entry, and have not had their chance.
		dq.lower[i].checked = dq.lower[i].base
	}
}

// permuted reports whether the order of delivery differs from the order of the ids.
func (dq *dispatchQueue) permuted() bool {
	return dq.lower != nil && dq.state.settings.QuorumPriorities
}

// peekPermuted returns the next ready message in the order of delivery. REQUIRES: dq.permuted().
func (dq *dispatchQueue) peekPermuted() (id uint64, r record, ok bool) {
	for _, run := range quorumOrder {
		if id, r, ok = dq.firstReady(run.first, run.last); ok {
			break
		}
	}
	return id, r, ok
}

// BrowseInOrder is like Browse, but follows the order of delivery. It starts behind the given
// message, or at the head of the queue if that id is 0.
func (d *Dispatcher) BrowseInOrder(q entry.QueueID, after entry.MessageID, fn func(Browsed) bool) {
	if dq := d.open(q); dq == nil || !dq.permuted() {
		d.Browse(q, after+1, fn)
		return
	}
	more := true
	for _, run := range quorumOrder {
		from, end := entry.MessageID(baseOf(run.first)), entry.MessageID(baseOf(run.last+1))
		if after != 0 && (after < from || after >= end) {
			continue // The given message is in a later run.
		}
		from = max(from, after+1)
		after = 0 // The later runs are browsed from their start.
		d.Browse(q, from, func(m Browsed) bool {
			if m.ID >= end {
				return false
			}
			more = fn(m)
			return more
		})
		if !more {
			return
		}
	}
}
