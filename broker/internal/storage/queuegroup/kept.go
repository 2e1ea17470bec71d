package queuegroup

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// The worker may end a job and leave dead messages in their queue: it could not read them, or the queue has
// the strategy at-least-once and not all targets have taken them. The leader retries such "kept" messages.
// No client waits for them. Their deaths are in the log, so the next leader finds them too.

// retryBatch is how many kept messages are retried at a time. A retry for a full target writes them to
// that target's log, so its cost must not grow with their number.
const retryBatch = 32

// keptBackoff bounds the pause before a retry, which grows until a message leaves.
var keptBackoff = base.Backoff{Min: 500 * time.Millisecond, Max: 30 * time.Second}

// keptMessages are the kept messages of one queue. While there are any, one retry is planned or under way.
type keptMessages struct {
	messages []keptMessage // in the order of their deaths
	pause    time.Duration // the last pause, or 0 if a message has left since
	turn     int           // the index of the later batch that is retried next
	warned   [len(figures.Discarded{})]bool
}

type keptMessage struct {
	id    entry.MessageID
	cause queue.Cause
}

// keepRemaining notes the messages that a job has left.
func (g *Group) keepRemaining(l *deadLetterJobs, j *deadLetterJob) {
	left := g.remaining(j)
	if len(left) > 0 && len(l.kept.messages) == 0 {
		g.planRetry(j.Queue, l, keptBackoff.Min)
	}
	l.kept.messages = append(l.kept.messages, left...)
}

func (g *Group) planRetry(q entry.QueueID, l *deadLetterJobs, pause time.Duration) {
	l.kept.pause = pause
	g.loop.CallLater(pause, func() {
		g.loop.Call(func() { g.retryKept(q, l, 0) })
	})
}

// retryKept adds jobs for one batch of kept messages, from the given index on.
func (g *Group) retryKept(q entry.QueueID, l *deadLetterJobs, from int) {
	if g.deadLettering.queues[q] != l {
		return // The queue is gone, or the term has ended.
	}
	batch := l.kept.messages[from:min(from+retryBatch, len(l.kept.messages))]
	retried := func() {
		if g.deadLettering.queues[q] == l {
			g.goOnRetrying(q, l, from, from+len(batch))
		}
	}
	var ranges []entry.Range
	for i, m := range batch {
		ranges = entry.AppendID(ranges, m.id)
		if i == len(batch)-1 {
			g.addRetry(q, l, m.cause, ranges, retried)
		} else if batch[i+1].cause != m.cause {
			g.addRetry(q, l, m.cause, ranges, func() {})
			ranges = nil
		}
	}
}

func (g *Group) addRetry(q entry.QueueID, l *deadLetterJobs, why queue.Cause, ranges []entry.Range, done func()) {
	j := g.deadLetter(q, why, 0, ranges)
	j.isRetry, j.last, j.retried = true, l.finished, done
}

// goOnRetrying chooses the next retry, after one for the kept messages with the given indexes. The oldest
// messages come first, so that most arrive in order. If none of them leaves, one later batch has its turn.
// Otherwise a few messages without a route would hold up all others.
func (g *Group) goOnRetrying(q entry.QueueID, l *deadLetterJobs, from, to int) {
	kept := &l.kept
	anyHasLeft := g.forgetSettled(q, kept, from, to)
	if anyHasLeft {
		kept.pause = 0
	}
	switch length := len(kept.messages); {
	case length == 0:
		if record := g.record(q); record != nil && slices.Contains(kept.warned[:], true) {
			g.loop.Logger().Info("a queue has no kept dead letters left", "vhost", record.Vhost, "queue", record.Name)
		}
		*kept = keptMessages{}
	case anyHasLeft && from < length:
		g.retryKept(q, l, from)
	case from == 0 && to < length:
		if kept.turn < to || kept.turn >= length {
			kept.turn = to
		}
		g.retryKept(q, l, kept.turn)
	default:
		kept.turn = to
		g.planRetry(q, l, keptBackoff.After(kept.pause))
	}
}

// forgetSettled forgets the kept messages with the given indexes that have left the queue. It reports whether any has.
func (g *Group) forgetSettled(q entry.QueueID, kept *keptMessages, from, to int) bool {
	staying := slices.DeleteFunc(slices.Clone(kept.messages[from:to]), func(m keptMessage) bool {
		_, there := g.state.Message(q, m.id)
		return !there
	})
	// Close the gap from the front, which costs nothing for the oldest batch.
	gone := to - from - len(staying)
	copy(kept.messages[from+gone:], staying)
	copy(kept.messages[gone:], kept.messages[:from])
	kept.messages = kept.messages[gone:]
	return gone > 0
}

// mayKeepDead reports whether a queue has kept messages, or unfinished jobs that may leave some.
func (g *Group) mayKeepDead(q entry.QueueID) bool {
	l := g.deadLettering.queues[q]
	if l == nil {
		return false
	}
	record := g.record(q)
	return len(l.kept.messages) > 0 || (len(l.jobs) > 0 && record != nil && queueargs.DeadLettersAtLeastOnce(record))
}

// CountKept implements deadletter.Source. It warns once for each cause, until the queue keeps no message
// any more. Safe from any goroutine.
func (g *Group) CountKept(record *topology.Queue, why queue.Cause, causes figures.Discarded) {
	g.config.Counters.kept.Add(causes.Sum())
	g.loop.Call(func() {
		l := g.deadLettering.queues[record.ID]
		for cause, n := range causes {
			if n > 0 && l != nil && !l.kept.warned[cause] {
				l.kept.warned[cause] = true
				g.changes.note(record.ID) // See Group.lacks.
				g.warnOfDead("a queue keeps dead letters", record, why, figures.Discard(cause))
			}
		}
	})
}
