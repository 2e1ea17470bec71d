package deaths

import (
	"context"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// This file implements deadletter.Source. The worker calls these methods from its own goroutine.

// ID returns the group's number.
func (d *Tracker) ID() entry.GroupID { return d.replica.ID }

// LastRecord returns the last record of a queue that the topology has deleted, or nil. The worker needs it to route
// the queue's remaining dead letters. It also reports whether the group still has the queue. Safe from any
// goroutine.
func (d *Tracker) LastRecord(ctx context.Context, q entry.QueueID) (*topology.Queue, bool) {
	type answer struct {
		record *topology.Queue
		there  bool
	}
	a, _ := raftgroup.Ask(ctx, d.replica.Loop, func() answer {
		_, there := d.replica.State.Queue(q)
		return answer{d.unregistered[q], there}
	})
	return a.record, a.there
}

// Messages returns those messages in the ranges that are still in the queue. It also finds messages that are not
// dead, which package backlog needs to move them. Safe from any goroutine.
func (d *Tracker) Messages(ctx context.Context, q entry.QueueID, ranges []entry.Range) ([]deadletter.Message, error) {
	return raftgroup.Ask(ctx, d.replica.Loop, func() (found []deadletter.Message) {
		// A queue's deaths are numbered, and each target queue remembers the numbers that it has received, to drop
		// duplicates. All dead messages up to the number "settled" have left this queue, so none of them will be
		// published again. Each dead letter carries that number, so that its target can store all numbers up to it
		// as one range.
		settled := d.Settled(q)
		found = make([]deadletter.Message, 0, entry.Count(ranges))
		for _, r := range ranges {
			for id := r.First; id <= r.Last; id++ {
				if m, ok := d.replica.State.Message(q, id); ok {
					death := d.replica.State.Death(q, id)
					found = append(found, deadletter.Message{
						Message: m, Death: death, Settled: settled, IsKept: d.isKept(q, id, death), Annotations: d.replica.State.Annotations(q, id),
					})
				}
			}
		}
		return found
	})
}

// CountFates counts how many dead messages were dead-lettered, and how many were discarded. Safe from any goroutine.
func (d *Tracker) CountFates(record *topology.Queue, why queue.Cause, fates figures.Fates) {
	d.replica.Loop.Call(func() { d.recorder.CountFates(record, why, fates) })
}

// CountKept counts dead messages that stay in their queue for a retry (kept.go). The argument "why" says why they
// died, and "causes" says why no target took them. It logs one warning for each cause, and warns again only after
// all kept messages have left the queue. Safe from any goroutine.
func (d *Tracker) CountKept(record *topology.Queue, why queue.Cause, causes figures.Discarded) {
	d.recorder.CountKept(causes.Sum())
	d.replica.Loop.Call(func() {
		l := d.queues[record.ID]
		if l == nil {
			return
		}
		if lacks := shortageOf(causes); lacks != l.kept.lacks {
			l.kept.lacks = lacks
			d.recorder.Changes.Note(record.ID) // Monitoring must read the new result of Tracker.Lacks.
		}
		for cause, n := range causes {
			if n > 0 && !l.kept.warned[cause] {
				l.kept.warned[cause] = true
				d.recorder.WarnOfDead("a queue keeps dead letters", record, why, figures.Discard(cause))
			}
		}
	})
}

// shortageOf says what kept messages wait for. REQUIRES: some cause has a count.
func shortageOf(causes figures.Discarded) figures.Shortage {
	if causes[figures.TargetFull] == causes.Sum() {
		return figures.LacksTargetRoom
	}
	return figures.LacksTarget
}
