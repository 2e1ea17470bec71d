package deaths

import (
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// A job is a batch of dead messages that the dead-letter worker publishes. The worker may end a job and leave some
// of the messages in their queue. Either it could not read them, or the queue has the strategy at-least-once and not
// all target queues have taken them. The leader retries such "kept" messages. No client waits for them. Their deaths
// are in the log, so the next leader finds them too.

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
		d.planRetry(j.Queue, l, keptBackoff.Min)
	}
	l.kept.messages = append(l.kept.messages, remaining...)
}

// planRetry retries the oldest batch after a pause. The callback of CallLater doesn't wake a quiescent group, so it
// goes through Loop.Call.
func (d *Tracker) planRetry(q entry.QueueID, l *deadLetterJobs, pause time.Duration) {
	l.kept.pause = pause
	d.replica.Loop.CallLater(pause, func() {
		d.replica.Loop.Call(func() { d.retryKept(q, l, 0) })
	})
}

// retryKept adds jobs for one batch of kept messages, from the given index on. A job has only one cause of death, so
// the batch is split where the cause changes: two expired messages, a rejected one and another expired one make three
// jobs. When the last job has ended, goOnRetrying chooses the next retry.
func (d *Tracker) retryKept(q entry.QueueID, l *deadLetterJobs, from int) {
	if d.queues[q] != l {
		return // The queue is gone, or the term has ended.
	}
	batch := l.kept.messages[from:min(from+retryBatch, len(l.kept.messages))]
	retried := func() {
		if d.queues[q] == l {
			d.goOnRetrying(q, l, from, from+len(batch))
		}
	}
	var ranges []entry.Range
	for i, m := range batch {
		ranges = entry.AppendID(ranges, m.id)
		if i == len(batch)-1 {
			d.addRetry(q, l, m.cause, ranges, retried)
		} else if batch[i+1].cause != m.cause {
			d.addRetry(q, l, m.cause, ranges, func() {})
			ranges = nil
		}
	}
}

// addRetry adds a job for kept messages.
func (d *Tracker) addRetry(q entry.QueueID, l *deadLetterJobs, why queue.Cause, ranges []entry.Range, done func()) {
	j := d.deadLetter(q, why, 0, ranges)
	j.isRetry, j.retried = true, done
	// j.last is the sequence number of the job's last death. If it is 0, StartJobs logs the job's deaths. These
	// deaths are logged already, so borrow the number of the last finished death, which is not 0.
	j.last = l.finished
}

// goOnRetrying chooses the next retry, after kept.messages[from:to] were retried. The oldest messages come first, so
// that most arrive in order. If none of them leaves, one later batch is tried. Without that step, a few messages
// that have no route would hold up all others. The first case that fits applies:
//
//  1. No kept message is left: stop.
//  2. Some messages have left, and others have moved up to the index "from": retry from there at once.
//  3. The oldest batch is stuck, and later ones exist: retry the batch at laterBatch at once.
//  4. Otherwise: note in laterBatch where this batch ended, pause, and then begin with the oldest batch.
//
// Example: 100 messages are kept, and none leaves. The later batches take turns, and the pause doubles:
//
//	after a pause of   the indexes that are retried
//	0.5 s              0 to 31, then 32 to 63
//	1 s                0 to 31, then 64 to 95
//	2 s                0 to 31, then 96 to 99
//	4 s                0 to 31, then 32 to 63
func (d *Tracker) goOnRetrying(q entry.QueueID, l *deadLetterJobs, from, to int) {
	kept := &l.kept
	anySettled := d.forgetSettled(q, kept, from, to)
	if anySettled {
		kept.pause = 0
	}
	switch length := len(kept.messages); {
	case length == 0:
		if record := d.replica.Record(q); record != nil && slices.Contains(kept.warned[:], true) {
			d.replica.Loop.Logger().Info("a queue has no kept dead letters left", "vhost", record.Vhost, "queue", record.Name)
		}
		*kept = keptMessages{}
	case anySettled && from < length:
		d.retryKept(q, l, from)
	case from == 0 && to < length:
		if kept.laterBatch < to || kept.laterBatch >= length {
			kept.laterBatch = to
		}
		d.retryKept(q, l, kept.laterBatch)
	default:
		kept.laterBatch = to
		d.planRetry(q, l, keptBackoff.After(kept.pause))
	}
}

// forgetSettled forgets the kept messages with the given indexes that have left the queue. It reports whether any has.
func (d *Tracker) forgetSettled(q entry.QueueID, kept *keptMessages, from, to int) bool {
	staying := slices.DeleteFunc(slices.Clone(kept.messages[from:to]), func(m keptMessage) bool {
		_, there := d.replica.State.Message(q, m.id)
		return !there
	})
	// Close the gap by moving the messages before it towards the end, and then cut off the front. For the oldest
	// batch, that moves no message outside the batch. If the list is "ab cde f", and d has left the batch "cde",
	// the next lines make it "ab cce f", then "aa bce f", and then "a bce f".
	gone := to - from - len(staying)
	copy(kept.messages[from+gone:], staying)
	copy(kept.messages[gone:], kept.messages[:from])
	kept.messages = kept.messages[gone:]
	return gone > 0
}

// MayKeep reports whether a queue has kept messages, or unfinished jobs that may leave some.
func (d *Tracker) MayKeep(q entry.QueueID) bool {
	l := d.queues[q]
	if l == nil {
		return false
	}
	record := d.replica.Record(q)
	return len(l.kept.messages) > 0 || (len(l.jobs) > 0 && record != nil && queueargs.DeadLettersAtLeastOnce(record))
}
