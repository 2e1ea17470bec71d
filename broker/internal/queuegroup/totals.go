package queuegroup

import (
	"maps"
	"sync"

	"github.com/mirrormq/mirrormq/broker/internal/gateway"
	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
)

// Totals keeps the message totals of queues from falling. Only a leader counts deliveries and acks, in its memory:
// the log holds no deliveries. Every broker reads these counts every few seconds and records them here, and a new
// leader starts from the record of its own broker. The totals miss what a former leader counted after it was last read.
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
	counter   counter
	epoch     uint64 // rises with each new counter
	published uint64
	traffic   gateway.QueueTraffic
	// offset is added to the counter's numbers: it may have started below the totals that this broker has shown.
	offset gateway.QueueTraffic
}

// counter identifies a leader that counts a queue's traffic without a break.
type counter struct {
	group         entry.GroupID
	term, arrival uint64
}

func fieldsOf(t *gateway.QueueTraffic) [6]*uint64 {
	return [...]*uint64{&t.Delivered, &t.DeliveredNoAck, &t.Redelivered, &t.Got, &t.Acked, &t.GotNoAck}
}

// Record takes a queue's counts from the leader of its group in a term, and replaces the totals in them with the ones
// to show. Term 0 means that no leader answered. The totals miss nothing between two calls that return the same epoch.
func (ts *Totals) Record(q *topology.Queue, term uint64, c *gateway.QueueCounts) (epoch uint64) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if ts.mu.queues == nil {
		ts.mu.queues = make(map[entry.QueueID]*total)
	}
	t := ts.mu.queues[q.ID]
	if t == nil {
		t = &total{}
		ts.mu.queues[q.ID] = t
	}
	if term != 0 {
		t.follow(counter{q.Group, term, c.Number}, &c.QueueTraffic)
	}
	t.published = max(t.published, c.Published) // It is replicated, but a mirror may lag.
	c.Published, c.QueueTraffic = t.published, t.traffic
	return t.epoch
}

func (t *total) follow(by counter, counted *gateway.QueueTraffic) {
	changed := by != t.counter
	if changed {
		t.counter = by
		t.epoch++
	}
	shown, offset := fieldsOf(&t.traffic), fieldsOf(&t.offset)
	for i, n := range fieldsOf(counted) {
		if changed {
			*offset[i] = max(*shown[i], *n) - *n
		}
		*shown[i] = max(*shown[i], *n+*offset[i]) // Concurrent readings arrive in any order.
	}
}

// raise brings a new leader's counts up to the recorded totals.
func (ts *Totals) raise(q entry.QueueID, counted *gateway.QueueTraffic) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t := ts.mu.queues[q]; t != nil {
		recorded := fieldsOf(&t.traffic)
		for i, n := range fieldsOf(counted) {
			*n = max(*n, *recorded[i])
		}
	}
}

// KeepOnly drops the records of deleted queues, once there are more records than queues. It is O(queues) then.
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
