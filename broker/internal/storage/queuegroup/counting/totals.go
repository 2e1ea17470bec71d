package counting

import (
	"maps"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/storage/groupmsg"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
)

// Totals ensures that the message totals of queues never decrease. Only a leader counts deliveries,
// acks and removals, and only in memory, because the log holds no deliveries. Every broker reads these counts
// every few seconds and stores them in its Totals. A new leader starts from the counts that its own
// broker has stored. The totals miss anything that a former leader counted after the last reading.
//
// The zero value is ready for use by any goroutine.
type Totals struct {
	mu struct {
		sync.Mutex
		queues map[entry.QueueID]*total
	}
}

// total is the record of one queue.
type total struct {
	epoch     uint64 // the Epoch of the last reading
	published uint64
	traffic   groupmsg.QueueTraffic
	// offset is added to the leader's counts, which may start below the totals that this broker has shown.
	offset groupmsg.QueueTraffic
}

// Epoch identifies the uninterrupted period in which one leader collected the given counts. The result depends on
// the group, the term, and c.Number, which changes each time that a relocation brings the queue to the group. The
// result is 0 for term 0, which means that no leader answered. Epochs are only compared for equality.
func Epoch(group entry.GroupID, term uint64, c *groupmsg.QueueCounts) uint64 {
	if term == 0 {
		return 0
	}
	// The shift keeps the epochs of different groups apart, since terms stay far below 1<<32. Within a group, a new
	// term or another Number changes the sum.
	return uint64(group)<<32 + term + c.Number
}

// fieldsOf returns pointers to all counts in t, in a fixed order: the events, and then t's seven own fields.
func fieldsOf(t *groupmsg.QueueTraffic) (all [7 + figures.EventCounts]*uint64) {
	events := t.Counts()
	n := copy(all[:], events[:])
	copy(all[n:], []*uint64{&t.Delivered, &t.DeliveredNoAck, &t.Redelivered, &t.Got, &t.Acked, &t.GotNoAck, &t.GotNothing})
	return all
}

// Record stores a queue's counts from the given Epoch, and replaces the totals in c with the values
// to display. No count is lost between two calls with the same epoch. A queue has no record until
// its first message.
func (ts *Totals) Record(q entry.QueueID, epoch uint64, c *groupmsg.QueueCounts) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.mu.queues == nil {
		ts.mu.queues = make(map[entry.QueueID]*total)
	}
	t := ts.mu.queues[q]
	if t == nil {
		if c.Published == 0 && c.QueueTraffic == (groupmsg.QueueTraffic{}) {
			return
		}
		t = &total{}
		ts.mu.queues[q] = t
	}
	if epoch != 0 {
		t.update(epoch, &c.QueueTraffic)
	}
	t.published = max(t.published, c.Published) // This count is replicated, but a mirror may lag.
	c.Published, c.QueueTraffic = t.published, t.traffic
}

// update computes the totals from a leader's counts. In a new epoch, the leader may start below the totals that this
// broker has shown. The difference then becomes the offset, so that the totals keep rising from where they were. If
// this broker has shown 100 and the new leader reports 90, the offset is 10, and a later 95 is shown as 105.
func (t *total) update(epoch uint64, counted *groupmsg.QueueTraffic) {
	isNewEpoch := epoch != t.epoch
	t.epoch = epoch
	shown, offset := fieldsOf(&t.traffic), fieldsOf(&t.offset)
	for i, n := range fieldsOf(counted) {
		if isNewEpoch {
			*offset[i] = max(*shown[i], *n) - *n
		}
		*shown[i] = max(*shown[i], *n+*offset[i]) // Concurrent readings arrive in any order.
	}
}

// has reports whether a queue has a record.
func (ts *Totals) has(q entry.QueueID) bool {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	return ts.mu.queues[q] != nil
}

// raise brings a new leader's counts up to the recorded totals.
func (ts *Totals) raise(q entry.QueueID, counted *groupmsg.QueueTraffic) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.mu.queues[q]; t != nil {
		recorded := fieldsOf(&t.traffic)
		for i, n := range fieldsOf(counted) {
			*n = max(*n, *recorded[i])
		}
	}
}

// KeepOnly drops the records of deleted queues. The argument lists all queues that exist. The search costs O(queues),
// so KeepOnly skips it unless there are more records than queues.
func (ts *Totals) KeepOnly(queues []*topology.Queue) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if len(ts.mu.queues) <= len(queues) {
		return
	}
	exists := make(map[entry.QueueID]bool, len(queues))
	for _, q := range queues {
		exists[q.ID] = true
	}
	maps.DeleteFunc(ts.mu.queues, func(id entry.QueueID, _ *total) bool { return !exists[id] })
}
