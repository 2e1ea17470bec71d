package deadletter

import (
	"context"
	"sync/atomic"

	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Job is a set of messages of one queue that died for the same reason.
type Job struct {
	Source Source
	Queue  entry.QueueID
	Cause  queue.Cause
	// Ranges are the messages' ids, in the order in which they died.
	Ranges []entry.Range
	// Done is called once, on any goroutine: when the messages are dead-lettered, when dead-lettering
	// has failed, or when the worker stops. The jobs of a queue finish in the order in which
	// Worker.Take received them, but their Done calls may overlap.
	Done func()

	cancelled atomic.Bool

	// The worker's goroutine owns these fields.
	record    *topology.Queue // the queue's record in the topology
	rest      []entry.Range   // the messages that are not yet submitted
	hasWaited bool            // the job has waited for room

	// Guarded by Worker.mu.
	number  uint64 // jobs are numbered in the order in which Worker.Take received them
	backlog *backlog
	merged  bool // backlog.merge has processed this job
	open    int  // submissions in flight, plus 1 until the worker has handled the job
}

// Cancel makes the worker skip the messages that it has not submitted yet. Cancel is called when
// another broker takes over the group and its dead-lettering. Any goroutine may call Cancel.
func (j *Job) Cancel() { j.cancelled.Store(true) }

// Cancelled reports whether Cancel was called.
func (j *Job) Cancelled() bool { return j.cancelled.Load() }

func (j *Job) source() room.Source { return room.Source{Group: j.Source.ID(), Queue: j.Queue} }

func (j *Job) lookupSize() uint64 {
	if j.hasWaited {
		return waitingLookupSize
	}
	return lookupSize
}

// Message is a dead message.
type Message struct {
	queue.Message
	// Death and Settled are the arguments of queue.AppendDeadLetter.
	Death   queue.Death
	Settled uint64
	// IsKept says that an earlier attempt has left the message in its queue.
	IsKept bool
	// Annotations become part of the dead letter.
	Annotations entry.Annotations
}

// Source is the queue group in which messages died. It is safe for concurrent use.
type Source interface {
	ID() entry.GroupID
	// LastRecord returns the record that a queue had when the topology unregistered it, and whether the
	// group still has the queue. The record is nil if the queue was not unregistered, or if its vhost
	// was deleted.
	LastRecord(context.Context, entry.QueueID) (record *topology.Queue, there bool)
	// Messages returns the messages whose ids are in the ranges. It omits messages that no longer exist.
	Messages(context.Context, entry.QueueID, []entry.Range) ([]Message, error)
	// CountFates records what became of a queue's dead messages. It must not block.
	CountFates(*topology.Queue, queue.Cause, figures.Fates)
	// CountKept records why dead messages stay in their queue for a retry. It must not block.
	CountKept(*topology.Queue, queue.Cause, figures.Discarded)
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

// rangesFrom returns the part of the ranges that starts at the given id. The ranges are in the order
// in which the messages died, which may differ from the order of ids.
func rangesFrom(ranges []entry.Range, id entry.MessageID) (rest []entry.Range) {
	for i, r := range ranges {
		if r.First <= id && id <= r.Last {
			return append([]entry.Range{{First: id, Last: r.Last}}, ranges[i+1:]...)
		}
	}
	return nil
}
