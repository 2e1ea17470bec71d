package deadletter

import (
	"context"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/internal/entry"
	"github.com/mirrormq/mirrormq/internal/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Job is messages of one queue that died for the same reason.
type Job struct {
	Source Source
	Queue  entry.QueueID
	Reason Reason
	// Ranges are the messages' ids, in the order in which they died.
	Ranges []entry.Range
	// Done is called once, on any goroutine: when the messages are dead-lettered, when
	// the worker found that it can't, or when it stops. The jobs of a queue are done in
	// the order in which they were taken, except for calls at the same time.
	Done func()

	cancelled atomic.Bool

	// The worker's goroutine owns record, which is what the topology says of the queue,
	// and rest, which is what it has yet to submit.
	record *topology.Queue
	rest   []entry.Range

	// Guarded by Worker.mu.
	number  uint64 // ascending in the order of Take
	backlog *backlog
	merged  bool // backlog.merge has seen it
	open    int  // submissions that are underway, and 1 while the worker is at the job
}

// Cancel has the worker skip what it has not submitted yet: another broker leads the
// group, and dead-letters the messages itself. Any goroutine.
func (j *Job) Cancel() { j.cancelled.Store(true) }

// Cancelled reports whether Cancel was called.
func (j *Job) Cancelled() bool { return j.cancelled.Load() }

// Message is a dead message.
type Message struct {
	queue.Message
	// Death and Settled are the arguments of queue.AppendDeadLetter. Death is zero below format
	// level 2.
	Death   queue.Death
	Settled uint64
}

// Source is the queue group in which messages died. Any goroutine.
type Source interface {
	ID() entry.GroupID
	// HasQueue reports whether the group has a queue now.
	HasQueue(context.Context, entry.QueueID) bool
	// Messages returns the messages with ids in the ranges, without those that are gone.
	Messages(context.Context, entry.QueueID, []entry.Range) ([]Message, error)
}

// cutRanges splits ranges after their first n ids.
func cutRanges(ranges []entry.Range, n uint64) (head, rest []entry.Range) {
	for i, r := range ranges {
		if r.Len() > n {
			if n > 0 {
				head = append(head, entry.Range{First: r.First, Last: r.First + entry.MessageID(n) - 1})
			}
			rest = append(rest, entry.Range{First: r.First + entry.MessageID(n), Last: r.Last})
			return head, append(rest, ranges[i+1:]...)
		}
		head = append(head, r)
		n -= r.Len()
	}
	return head, nil
}

// rangesFrom returns the ranges from an id on, which is in one of them. They are in the
// order in which their messages died, which need not be that of the ids.
func rangesFrom(ranges []entry.Range, id entry.MessageID) (rest []entry.Range) {
	for i, r := range ranges {
		if r.First <= id && id <= r.Last {
			return append([]entry.Range{{First: id, Last: r.Last}}, ranges[i+1:]...)
		}
	}
	return nil
}
