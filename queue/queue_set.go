package queue

import (
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// queueSet owns the queues of a group, and finds them by id.
type queueSet struct {
	byID      map[entry.QueueID]*queueState
	lastUsed  *queueState // the queue looked up last
	pools     *tablePools
	movedAway movedAway
}

// tablePools holds spare memory that all queues share. A queue keeps its messages in tables, which are sorted maps
// made of chunks, and each pool has the unused chunks for one type of value.
type tablePools struct {
	records pool[record]
	counts  pool[uint32]
	times   pool[int64]
	hashes  pool[uint64]
	deaths  pool[loggedDeath]
}

func newQueueSet(pools *tablePools) queueSet {
	return queueSet{byID: map[entry.QueueID]*queueState{}, pools: pools, movedAway: movedAway{}}
}

func (qs *queueSet) add(id entry.QueueID, s Settings) *queueState {
	q := &queueState{id: id, settings: s, pools: qs.pools}
	q.addLowerLevels()
	q.initStream()
	q.messages.pool = &qs.pools.records
	qs.byID[id] = q
	delete(qs.movedAway, id)
	return q
}

// find returns a queue's state, or nil. It caches the last result, because most ops of an entry are
// for the same queue.
func (qs *queueSet) find(id entry.QueueID) *queueState {
	if q := qs.lastUsed; q != nil && q.id == id {
		return q
	}
	q := qs.byID[id]
	if q != nil {
		qs.lastUsed = q
	}
	return q
}

func (qs *queueSet) remove(id entry.QueueID) {
	delete(qs.byID, id)
	qs.lastUsed = nil
}

func (qs *queueSet) sortedIDs() []entry.QueueID { return slices.Sorted(maps.Keys(qs.byID)) }

// lacksAll reports whether an enqueue has target queues, and none of them exists.
func (qs *queueSet) lacksAll(op *Op) bool {
	for i := range op.Queues() {
		if qs.find(op.QueueAt(i)) != nil {
			return false
		}
	}
	return op.Queues() > 0
}

// markRedelivered sets the redelivered flag of all messages that may have been delivered so far. It
// covers one queue, or all queues if id is 0. It costs O(queues).
func (qs *queueSet) markRedelivered(id entry.QueueID) {
	for _, q := range qs.byID {
		if id == 0 || q.id == id {
			// Messages up to RedeliverTo count as redelivered. The high-water mark may be ahead of the newest id
			// (Last), and future messages must not be marked.
			q.eachLevel(func(l *Level, _ uint64) { l.RedeliverTo = max(l.RedeliverTo, min(l.HighWater, l.Last)) })
		}
	}
}
