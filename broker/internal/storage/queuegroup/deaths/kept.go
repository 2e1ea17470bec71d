package deaths

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// A job is a batch of dead messages that the dead-letter worker publishes. The worker may end a job and leave some
// of the messages in their queue. Either it could not read them, or not all target queues have taken them, or they have
// no target and the queue has the strategy at-least-once. The leader retries such "kept" messages. No client waits for
// them. Their deaths are in the log, so the next leader finds them too. The log also marks them as kept, because the
// worker drops a message without a target only at its first attempt.

// retryBatch is how many kept messages are retried at a time. Each retried message is written to the log of the
// target's group, even if the target is still full and refuses it. Retrying all kept messages each time would flood
// that log.
const retryBatch = 32

// keptBackoff bounds the pause before a retry, which grows until a message leaves.
var keptBackoff = base.Backoff{Min: 500 * time.Millisecond, Max: 30 * time.Second}

// keptMessages are the kept messages of one queue. While there are any, one retry is planned or under way.
type keptMessages struct {
	messages   []keptMessage                  // in the order of their deaths
	pause      time.Duration                  // the last pause, or 0 if a message was settled since
	laterBatch int                            // where the next batch other than the oldest begins: see goOnRetrying
	warned     [len(figures.Discarded{})]bool // the causes for which a warning was logged
	lacks      figures.Shortage               // why the latest attempt has kept messages
}

type keptMessage struct {
	id    entry.MessageID
	cause queue.Cause
}

// keepRemaining notes the messages that are still in their queue after a job.
func (d *Tracker) keepRemaining(l *deadLetterJobs, j *deadLetterJob) {
	remaining := d.remaining(j)
	// If the queue has kept messages already, a retry is planned or under way.
	if len(remaining) > 0 && len(l.kept.messages) == 0 {
		d.planRetry(l, keptBackoff.Min)
	}
	l.kept.messages = append(l.kept.messages, remaining...)
	d.markKept(l.queue, remaining)
}

// markKept proposes the op that marks messages as kept, unless an earlier leader has marked them.
func (d *Tracker) markKept(q entry.QueueID, messages []keptMessage) {
	var unmarked []entry.Range
	for _, m := range messages {
		if !queue.IsKept(d.replica.State, q, m.id) {
			unmarked = entry.AppendID(unmarked, m.id)
		}
	}
	if len(unmarked) > 0 && d.replica.Topology.FormatLevel() >= topology.KeepLevel {
		d.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: queue.AppendKeep(raftgroup.TakeOps(), q, unmarked)})
	}
}

// isKept reports whether an attempt has left a dead message in its queue. This leader knows that of its own finished
// jobs before the log does.
func (d *Tracker) isKept(q entry.QueueID, id entry.MessageID, death queue.Death) bool {
	if l := d.queues[q]; l != nil && death.Sequence > 0 && death.Sequence <= l.finished {
		return true
	}
	return queue.IsKept(d.replica.State, q, id)
}

// remaining returns the messages of a job that are still in their queue, in the order of their deaths.
func (d *Tracker) remaining(j *deadLetterJob) (left []keptMessage) {
	for _, r := range j.Ranges {
		// Each visits the queue's messages from r.First on, until the callback returns false. It may skip past
		// r.Last.
		d.replica.State.Each(j.Queue, r.First, func(m queue.Message) bool {
			if m.ID <= r.Last {
				left = append(left, keptMessage{m.ID, j.Cause})
			}
			return m.ID < r.Last
		})
	}
	return left
}

// planRetry retries the oldest batch after a pause. The callback of CallLater doesn't wake a quiescent group, so it
// goes through Loop.Call.
func (d *Tracker) planRetry(l *deadLetterJobs, pause time.Duration) {
	l.kept.pause = pause
	d.replica.Loop.CallLater(pause, func() {
		d.replica.Loop.Call(func() { d.retryKept(l, 0) })
	})
}

// retryKept adds jobs for one batch of kept messages, from the given index on. A job has only one cause of death, so
// two expired messages, a rejected one and another expired one make three jobs.
func (d *Tracker) retryKept(l *deadLetterJobs, from int) {
	if !d.isCurrent(l) {
		return
	}
	to := min(from+retryBatch, len(l.kept.messages))
	for rest := l.kept.messages[from:to]; len(rest) > 0; {
		n := countSameCause(rest)
		j := d.addRetry(l, rest[:n])
		rest = rest[n:]
		if len(rest) == 0 { // Jobs finish in order, so the last one ends the batch.
			j.retried = func() { d.goOnRetrying(l, from, to) }
		}
	}
}

// isCurrent reports whether the Tracker still has a list of jobs. It drops the list when the queue is gone, or the term
// has ended.
func (d *Tracker) isCurrent(l *deadLetterJobs) bool { return d.queues[l.queue] == l }

// countSameCause returns how many messages at the front of a list have died of the same cause.
func countSameCause(messages []keptMessage) (n int) {
	for n < len(messages) && messages[n].cause == messages[0].cause {
		n++
	}
	return n
}

// addRetry adds a job for kept messages that have died of the same cause.
func (d *Tracker) addRetry(l *deadLetterJobs, messages []keptMessage) *deadLetterJob {
	var ranges []entry.Range
	for _, m := range messages {
		ranges = entry.AppendID(ranges, m.id)
	}
	j := d.deadLetter(l.queue, messages[0].cause, noChannel, ranges)
	j.isRetry, j.retried = true, func() {}
	j.last = l.finished // These deaths are logged already, so isLogged must be true. Any number above 0 would do.
	return j
}

// goOnRetrying chooses the next retry, after kept.messages[from:to] were retried. The oldest messages come first, so
// that most arrive in order. If none of them leaves, one later batch is tried. Without that step, a few messages
// that have no route would hold up all others.
//
// Example: 100 messages are kept, and none leaves. The later batches take turns, and the pause doubles:
//
//	after a pause of   the indexes that are retried
//	0.5 s              0 to 31, then 32 to 63
//	1 s                0 to 31, then 64 to 95
//	2 s                0 to 31, then 96 to 99
//	4 s                0 to 31, then 32 to 63
func (d *Tracker) goOnRetrying(l *deadLetterJobs, from, to int) {
	if !d.isCurrent(l) {
		return
	}
	kept := &l.kept
	anySettled := d.forgetSettled(l, from, to)
	if anySettled {
		kept.pause = 0
	}
	switch length := len(kept.messages); {
	case length == 0:
		d.stopRetrying(l)
	case anySettled && from < length: // Other messages have moved up to this index.
		d.retryKept(l, from)
	case from == 0 && to < length: // The oldest batch is stuck, and later ones exist.
		if kept.laterBatch < to || kept.laterBatch >= length {
			kept.laterBatch = to
		}
		d.retryKept(l, kept.laterBatch)
	default:
		kept.laterBatch = to
		d.planRetry(l, keptBackoff.After(kept.pause))
	}
}

// stopRetrying is called when a queue's last kept message has left.
func (d *Tracker) stopRetrying(l *deadLetterJobs) {
	hasWarned := slices.Contains(l.kept.warned[:], true)
	if record := d.replica.Record(l.queue); record != nil && hasWarned {
		d.replica.Loop.Logger().Info("a queue has no kept dead letters left", "vhost", record.Vhost, "queue", record.Name)
	}
	l.kept = keptMessages{}
}

// forgetSettled forgets the kept messages with the given indexes that have left the queue. It reports whether any has.
func (d *Tracker) forgetSettled(l *deadLetterJobs, from, to int) bool {
	all := l.kept.messages
	staying := slices.DeleteFunc(slices.Clone(all[from:to]), func(m keptMessage) bool {
		_, there := d.replica.State.Message(l.queue, m.id)
		return !there
	})
	gone := to - from - len(staying)
	// The list shrinks at its front, so that the many messages behind the oldest batch need not move.
	shorter := all[gone:]
	copy(shorter, all[:from])
	copy(shorter[from:], staying)
	l.kept.messages = shorter
	return gone > 0
}

// MayKeep reports whether a queue has kept messages, or unfinished jobs that may leave some.
func (d *Tracker) MayKeep(q entry.QueueID) bool {
	l := d.queues[q]
	return l != nil && (len(l.kept.messages) > 0 || len(l.jobs) > 0)
}
