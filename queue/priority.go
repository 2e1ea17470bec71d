package queue

import "github.com/mirrormq/mirrormq/internal/model/entry"

// rankShift is the bit position of the rank in a message id. A rank is the number of a priority, counted from the
// top: rank 0 is the highest priority. So ids ascend in delivery order, and code that iterates by id respects
// priorities. The one exception is a quorum queue, whose rank 0 is the default priority: see quorum_priority.go.
//
// For example, a classic queue with the priorities 0 to 2 has these levels. R stands for 1<<rankShift:
//
//	priority   rank   level        base id   ids of its messages
//	2          0      q.Level      0         1, 2, 3 …
//	1          1      q.lower[0]   R         R+1, R+2, R+3 …
//	0          2      q.lower[1]   2R        2R+1, 2R+2, 2R+3 …
//
// No message gets a base id. Each level has a replicated part (Level), and a part at the leader (dispatchLevel).
const rankShift = 54

// HighestPriority is the highest priority that a queue can have.
const HighestPriority = 255

// Level holds the ids of one priority of a queue. A queue without priorities has one level. queueState.Level is
// the level of rank 0, and queueState.lower holds the ranks from 1 on.
type Level struct {
	Last        entry.MessageID // the newest message's id, or the id from baseOf if the level never had a message
	HighWater   entry.MessageID // the delivery high-water mark: the highest id that may be delivered
	RedeliverTo entry.MessageID // messages up to this id are marked as redelivered, whatever their delivery counts
}

// addLowerLevels creates the levels of the ranks from 1 on.
func (q *queueState) addLowerLevels() {
	if q.settings.MaxPriority == 0 {
		return
	}
	q.lower = make([]Level, q.settings.MaxPriority)
	for i := range q.lower {
		base := entry.MessageID(baseOf(i + 1))
		q.lower[i] = Level{base, base, base}
	}
}

// baseOf returns the id just before a rank's first id.
func baseOf(rank int) uint64 { return uint64(rank) << rankShift }

// priorityOf returns the priority of a rank.
func (q *queueState) priorityOf(rank int) uint8 {
	if q.settings.QuorumPriorities {
		return quorumPriority(rank)
	}
	return uint8(len(q.lower) - rank)
}

// levelForOp returns the level for an enqueue's priority. A priority above the queue's highest counts as the highest.
func (q *queueState) levelForOp(op *Op) *Level {
	switch {
	case q.lower == nil:
		return &q.Level
	case !q.settings.QuorumPriorities:
		highest := len(q.lower)
		priority := min(int(op.Priority), highest)
		return q.levelAt(highest - priority)
	case op.HasPriority:
		return q.levelAt(quorumRank(op.Priority))
	default:
		return q.levelAt(quorumRank(defaultPriority))
	}
}

// levelOf returns the level of an id, as levelAt does for its rank.
func (q *queueState) levelOf(id uint64) *Level { return q.levelAt(int(id >> rankShift)) }

// levelAt returns the level of a rank, or the level of rank 0 if the queue has no such level.
func (q *queueState) levelAt(rank int) *Level {
	if rank > 0 && rank <= len(q.lower) {
		return &q.lower[rank-1]
	}
	return &q.Level
}

// assigned reports whether the queue has ever given this id to a message. A level's ids begin after its base id.
func (q *queueState) assigned(id uint64) bool {
	l := q.levelOf(id)
	if id == 0 || id > uint64(l.Last) {
		return false
	}
	isBaseID := l != &q.Level && id == baseOf(int(id>>rankShift))
	return !isBaseID
}

// eachLevel calls fn with each level and its base id, in rank order.
func (q *queueState) eachLevel(fn func(l *Level, base uint64)) {
	fn(&q.Level, 0)
	for i := range q.lower {
		fn(&q.lower[i], baseOf(i+1))
	}
}

// Published returns the number of messages ever enqueued.
func (i *Info) Published() uint64 {
	n := uint64(i.Last)
	for _, l := range i.Lower {
		n += uint64(l.Last)
	}
	// Only the low bits of an id count messages. The higher bits hold the rank, and a number that keeps a recreated
	// queue from repeating its old ids: see recreate.go.
	return n % (1 << generationShift)
}

// purgeable returns the arguments of an op Purge that removes all present messages: the highest id, and the ranges
// below that id that the op must spare. Those ranges are the unused ids at the end of each level. A message that is
// enqueued before the op is applied gets such an id, and must stay.
//
// In the example at rankShift, let the three levels have had 5, 3 and 2 messages. Then upto is 2R+2, and the spared
// ranges are 6…R and R+4…2R. The last level needs no such range, because its unused ids lie above upto.
func (q *queueState) purgeable() (upto entry.MessageID, spared []entry.Range) {
	upto = q.Last
	for i := range q.lower {
		spared = append(spared, entry.Range{First: upto + 1, Last: entry.MessageID(baseOf(i + 1))})
		upto = q.lower[i].Last
	}
	return upto, spared
}

// ReadyByPriority returns the number of ready messages for each priority, and omits the priorities without ready
// messages. It returns nil for a queue that has only one level.
//
// It visits each chunk of the table of messages, and a chunk holds up to 256. A counter for each level would
// be faster to read, but every publish and every delivery would pay for it.
func (d *Dispatcher) ReadyByPriority(q entry.QueueID) map[uint8]uint64 {
	s, dq := d.machine.queues.find(q), d.find(q)
	if s == nil || s.lower == nil {
		return nil
	}
	ready := make(map[uint8]uint64)
	for rank := range 1 + len(s.lower) {
		n := s.messages.countRank(rank)
		if dq != nil {
			n -= dq.owners.countRank(rank)
		}
		if n > 0 {
			ready[s.priorityOf(rank)] = uint64(n)
		}
	}
	return ready
}

// dispatchLevel is one priority of a dispatchQueue.
type dispatchLevel struct {
	ids           *Level // the replicated state of the level
	base          uint64 // the id just before the level's first id
	cursor        uint64 // the search for ready messages resumes at this id: see firstReady
	redeliverUpTo uint64 // messages up to this id are marked as redelivered: see Dispatcher.Recovered

	// A queue that is ordered by key scans its messages in id order, to put each in the line of its key (order.go).
	// scanned is the first id that this scan has not reached.
	scanned uint64
	// visited is the highest id that was delivered, or that the scan has passed. The next high-water mark is computed
	// from it.
	visited uint64

	// These fields decide when and how far the high-water mark is raised: see high_water.go.
	reserved uint64 // the high-water mark, including the Reserve ops that are only proposed
	margin   uint64 // how many ids the mark should lie above the last delivery
	grownAt  uint64 // the value of "reserved" when the margin last doubled; it doubles at most once for each mark
	raisedAt int64  // the dispatcher's time at the last Reserve op
	low      bool   // the mark must be raised, so the level is listed in highWaterMarks.lowLevels

	// A message with a TTL of 0 expires unless a consumer takes it before the next call of Removable. That is its one
	// chance of delivery. The messages up to the id "checked" have had their chance.
	checked uint64
}

func newDispatchLevel(level *Level, base uint64) dispatchLevel {
	return dispatchLevel{
		ids: level, base: base, cursor: base,
		reserved: uint64(level.HighWater), margin: minMargin,
		checked: uint64(level.Last),
	}
}

// addLowerLevels creates the dispatcher's levels of the ranks from 1 on.
func (dq *dispatchQueue) addLowerLevels() {
	for i := range dq.state.lower {
		dq.lower = append(dq.lower, newDispatchLevel(&dq.state.lower[i], baseOf(i+1)))
	}
}

// levelOf returns the level of a message.
func (dq *dispatchQueue) levelOf(id uint64) *dispatchLevel {
	if dq.lower == nil {
		return &dq.top
	}
	return dq.levelAt(int(id >> rankShift))
}

// levelAt returns the level of a rank. dq.top is rank 0, which is not the highest priority in a quorum queue.
func (dq *dispatchQueue) levelAt(rank int) *dispatchLevel {
	if rank == 0 {
		return &dq.top
	}
	return &dq.lower[rank-1]
}

// ranks returns the number of levels.
func (dq *dispatchQueue) ranks() int { return 1 + len(dq.lower) }

// firstReady returns the ready message with the lowest id in ranks first…last, inclusive. O(ranks).
//
// A level's cursor saves searching the delivered messages again and again. It divides the level in two:
//
//   - Below the cursor, a message is ready only if it is in the set dq.requeued. firstReady looks there first.
//   - From the cursor on, a message is ready unless it has an owner in dq.owners. firstReady moves the cursor past
//     the messages that have one.
//
// For example, messages 1 to 4 were delivered, the cursor is at 5, and 2 was requeued. The result is 2, and once that
// message is delivered again, 5.
func (dq *dispatchQueue) firstReady(first, last int) (id uint64, r record, ok bool) {
	for rank := first; rank <= last; rank++ {
		l := dq.levelAt(rank)
		end := uint64(l.ids.Last)
		if dq.requeued.live > 0 {
			if id, _, ok = dq.requeued.next(l.base); ok && id <= end {
				r, ok = dq.state.messages.get(id)
				return id, r, ok
			}
		}
		for l.cursor <= end {
			id, r, ok = dq.state.messages.next(l.cursor)
			if !ok || id > end { // Avoid searching an empty level again.
				l.cursor = end + 1
				break
			}
			if !dq.isOwned(id) { // RestoreUnacked may give owners to messages above the cursor.
				return id, r, true
			}
			l.cursor = id + 1
		}
	}
	return 0, record{}, false
}

// isOwned reports whether a message has an owner. It needs no lookup for an id above all keys of dq.owners.
func (dq *dispatchQueue) isOwned(id uint64) bool {
	if id > dq.owners.maxKey() {
		return false
	}
	_, owned := dq.owners.get(id)
	return owned
}
