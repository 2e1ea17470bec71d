package queuegroup

import (
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/gateway"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/idset"
	"github.com/mirrormq/mirrormq/queue"
)

// reject dead-letters messages that a channel rejected from a queue with a dead-letter exchange. It calls the
// callback afterwards, or once their deaths are logged if they must wait for room. This group then delivers none of the messages again.
//
// The channel may no longer hold a message. Its gateway repeats the request when it resumes its session, and
// the leader may have given that session up.
func (g *Group) reject(from *gateway.Session, m *gateway.Message, done func()) {
	q, ranges := m.Queue, m.Ranges
	held := g.dispatcher.Reject(m.Channel, q, ranges)
	if len(held) > 0 && entry.Count(held) == entry.Count(ranges) {
		g.deadLetter(q, queue.Rejected, m.Channel, held)
		g.deadLettering.answerLater(q, from.IfServed(done))
		return
	}
	late, _ := g.dispatcher.RejectLate(q, ranges)
	if taken := inOrderOf(ranges, slices.Concat(held, late)); len(taken) > 0 {
		g.deadLetter(q, queue.Rejected, m.Channel, taken)
	}
	// A deposed leader may lack a message that has come from another group.
	from.AfterReadIndex(func() { g.rejectLate(from, q, ranges, done) })
}

// inOrderOf sorts some of a request's messages, so that they die in the order of their rejections.
func inOrderOf(request, some []entry.Range) (sorted []entry.Range) {
	var left idset.Set
	for _, r := range some {
		left.AddRange(r)
	}
	for _, r := range request {
		sorted = append(sorted, left.Intersect([]entry.Range{r})...)
		left.Remove(r) // A channel that has got a message twice may also reject it twice.
	}
	return sorted
}

// rejectLate dead-letters messages, whoever holds them. It waits for those that are leaving the queue for another
// reason. So if a message follows its queue to another group, it has arrived there before the callback is called.
func (g *Group) rejectLate(from *gateway.Session, q entry.QueueID, ranges []entry.Range, done func()) {
	taken, undecided := g.dispatcher.RejectLate(q, ranges)
	if len(taken) > 0 {
		g.deadLetter(q, queue.Rejected, 0, taken)
	}
	if undecided {
		g.lateRejections = append(g.lateRejections, from.IfServed(func() { g.rejectLate(from, q, ranges, done) }))
	} else {
		g.deadLettering.answerLater(q, from.IfServed(done))
	}
}

// repeatLateRejections runs in each round of a leader.
func (g *Group) repeatLateRejections() {
	waiting := g.lateRejections
	g.lateRejections = nil
	for _, repeat := range waiting {
		repeat()
	}
}
