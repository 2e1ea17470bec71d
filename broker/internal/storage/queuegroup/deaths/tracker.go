// Package deaths tracks the dead messages of a queue group at its leader.
//
// A message "dies" when it has to be dead-lettered. The leader logs each death, hands the message to the dead-letter
// worker (package deadletter), and remembers the message until it has left its queue. To "log" a death means to
// commit an op for it to the group's log. Messages of one queue that die together form a job. A dead message that
// the worker could not pass on is "kept" in its queue, and retried.
//
//	the steps of a job                        tracker.go
//	a job, and the list of a queue's jobs     jobs.go
//	deaths are logged, and jobs start         start.go
//	a client rejects messages                 reject.go
//	a rejection waits for its answer          answers.go
//	jobs wait for memory or disk space        waiting.go
//	a target refuses, and the leader retries  kept.go
//	the worker reads messages, and reports    source.go
package deaths

import (
	"context"
	"maps"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/deadletter"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queueargs"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/counting"
	"github.com/mirrormq/mirrormq/broker/internal/storage/queuegroup/replica"
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// Worker dead-letters messages. deadletter.Worker implements it.
type Worker interface {
	// Take must not block.
	Take(*deadletter.Job)
	// IsTopologyReady reports whether the local topology has caught up since this broker started.
	IsTopologyReady() bool
}

// Config holds the dependencies of a Tracker on the broker.
type Config struct {
	Worker Worker
	Room   *room.Gate // tells whether dead letters wait for memory or disk space; may be nil
	// IsEnding reports whether the broker has failed, or has ended its work. It may be nil.
	IsEnding func() bool
}

// Tracker owns the jobs that dead-letter a group's messages. Unless noted otherwise, call it on the loop's goroutine.
//
// A job goes through these steps:
//
//  1. deadLetter adds it to its queue's list, and marks the queue as due.
//  2. StartJobs runs after each round of the loop. If the limits allow it, it starts the job: it numbers the job's
//     deaths, and proposes the op that logs them, unless the log has them already.
//  3. Once that op is applied, handOverAfter gives the job to the worker, which publishes the dead letters.
//  4. The worker calls Job.Done, and workerDone marks the job as handled.
//  5. finishJobs finishes it once all earlier jobs of its queue have finished. Messages that are still in the queue
//     become kept messages, and the waiting rejections get their answers.
//
// If this broker stops leading, CancelJobs drops the jobs. The next leader's Lead finds the logged deaths.
type Tracker struct {
	Config
	replica  *replica.Replica
	recorder *counting.Recorder

	queues map[entry.QueueID]*deadLetterJobs // the queues in which messages have died
	due    []*deadLetterJobs                 // queues that may have jobs to start; duplicates are allowed
	// unregistered holds the last records of the queues that the topology has dropped and the group
	// still has. The worker needs a queue's record to route its dead letters.
	unregistered map[entry.QueueID]*topology.Queue
}

// NewTracker returns a tracker that is idle until Lead is called.
func NewTracker(r *replica.Replica, recorder *counting.Recorder, c Config) *Tracker {
	return &Tracker{Config: c, replica: r, recorder: recorder}
}

// jobsOf returns the unfinished jobs of a queue.
func (d *Tracker) jobsOf(q entry.QueueID) []*deadLetterJob {
	if l := d.queues[q]; l != nil {
		return l.jobs
	}
	return nil
}

// Busy returns the ids of the queues that have unfinished jobs, in ascending order.
func (d *Tracker) Busy() (queues []entry.QueueID) {
	for q, l := range d.queues {
		if len(l.jobs) > 0 {
			queues = append(queues, q)
		}
	}
	slices.Sort(queues)
	return queues
}

// HasDue reports whether StartJobs may have work.
func (d *Tracker) HasDue() bool { return len(d.due) > 0 }

// RemoveDead removes messages that expired, were requeued too often, or exceed their queue's length
// limit. They are dead-lettered if the queue has a dead-letter exchange.
func (d *Tracker) RemoveDead() {
	d.replica.Dispatcher.Removable(func(q entry.QueueID, why queue.Cause, ranges []entry.Range) {
		record := d.replica.Record(q)
		deadLetters := true // If the local topology lacks the queue, the worker waits until the queue appears there.
		if record != nil {
			_, _, _, deadLetters = queueargs.DeadLetterExchange(record)
		}
		if deadLetters {
			d.deadLetter(q, why, noChannel, ranges)
			return
		}
		d.recorder.CountDropped(record, why, entry.Count(ranges))
		d.replica.OwnOps = queue.AppendSettle(d.replica.OwnOps, q, ranges)
	})
}

// deadLetter adds a job, which StartJobs starts later. REQUIRES: the dispatcher no longer
// delivers the messages.
func (d *Tracker) deadLetter(q entry.QueueID, why queue.Cause, channel queue.ChannelID, ranges []entry.Range) *deadLetterJob {
	j := &deadLetterJob{Job: &deadletter.Job{Source: d, Queue: q, Cause: why, Ranges: slices.Clone(ranges)}, channel: channel}
	j.size = entry.Count(ranges)
	j.Done = func() { d.workerDone(j) }
	l := d.queues[q]
	if l == nil {
		l = &deadLetterJobs{queue: q, series: base.RandomID()}
		d.queues[q] = l
	}
	l.jobs = append(l.jobs, j)
	d.due = append(d.due, l)
	return j
}

// Reconsider makes StartJobs look at a queue's jobs in this round, if it has any.
func (d *Tracker) Reconsider(q entry.QueueID) {
	if len(d.jobsOf(q)) > 0 {
		d.due = append(d.due, d.queues[q])
	}
}

// Lead creates a new leader's first jobs from the deaths that earlier leaders
// logged.
func (d *Tracker) Lead() {
	d.queues = make(map[entry.QueueID]*deadLetterJobs)
	d.unregistered = make(map[entry.QueueID]*topology.Queue)
	d.Inherit(d.replica.Dispatcher.InheritDead())
}

// Inherit creates the jobs for deaths that an earlier leader has logged, in this group or in a queue's former one.
func (d *Tracker) Inherit(runs []queue.DeadRun) {
	for _, run := range runs {
		j := d.deadLetter(run.Queue, run.Cause, noChannel, run.Ranges)
		// These deaths have their numbers, so they are not logged again. New deaths get higher numbers.
		j.last = run.Last
		d.queues[run.Queue].last = run.Last
	}
}

// workerDone is a job's callback Done. Safe from any goroutine.
func (d *Tracker) workerDone(j *deadLetterJob) {
	// If the broker is ending, the worker calls Done although it has given the job up. The job must not finish then, or
	// a rejection would be answered without its dead letters. Without an answer, the gateway that rejected the messages
	// asks the next leader. The same happens if the loop has ended, because Call then does nothing.
	if d.IsEnding != nil && d.IsEnding() {
		return
	}
	d.replica.Loop.Call(func() {
		if !j.Cancelled() {
			j.isHandled = true
			d.finishJobs(j.Queue)
		}
	})
}

// finishJobs finishes a queue's completed jobs, in order. The order matters for a rejection that a gateway repeats.
// Its messages may be in any unfinished job, but its answer waits only for the last one. So the end of a job must
// imply the end of all earlier jobs.
func (d *Tracker) finishJobs(q entry.QueueID) {
	l := d.queues[q]
	for j := l.takeHandled(); j != nil; j = l.takeHandled() {
		if j.isRetry {
			j.retried()
		} else {
			l.finished = j.last
			d.keepRemaining(l, j)
		}
		l.answerFor(j)
		if len(l.kept.messages) == 0 {
			l.settled = l.finished
		}
		j.runAfter()
	}
	if len(l.waiting()) > 0 {
		d.due = append(d.due, l)
	}
	// This has an effect only if the queue is deleted, and its last job has finished.
	d.Forget(q)
}

// Forget drops the dead-lettering state of a queue that is deleted and has no jobs.
func (d *Tracker) Forget(q entry.QueueID) {
	if _, there := d.replica.State.Queue(q); !there && !d.HasJobs(q) {
		delete(d.queues, q)
		delete(d.unregistered, q)
	}
}

// CancelJobs cancels the group's jobs when this broker stops leading it. It runs all callbacks that wait for those
// jobs, although the jobs are unfinished. So a callback that must not act in that case has to check that this broker
// still leads.
func (d *Tracker) CancelJobs() {
	for _, q := range d.Busy() {
		for _, j := range d.jobsOf(q) {
			j.Cancel()
			j.runAfter()
		}
		giveAnswers(d.queues[q].answers)
	}
	d.queues, d.due, d.unregistered = nil, nil, nil
}

// Abandon cancels the jobs of a queue that another group has now. That group has the logged deaths, and the gateways
// have repeated their rejections there.
func (d *Tracker) Abandon(q entry.QueueID) {
	l := d.queues[q]
	if l == nil {
		return
	}
	for _, j := range l.jobs {
		j.Cancel()
	}
	delete(d.queues, q)
	d.due = slices.DeleteFunc(d.due, func(other *deadLetterJobs) bool { return other == l })
}

// HasJobs reports whether a queue has unfinished jobs.
func (d *Tracker) HasJobs(q entry.QueueID) bool { return len(d.jobsOf(q)) > 0 }

// Settled returns the sequence number up to which all dead messages have left a queue.
func (d *Tracker) Settled(q entry.QueueID) uint64 {
	if l := d.queues[q]; l != nil {
		return l.settled
	}
	return 0
}

// AfterJobs runs f once the queue's current jobs have finished or are cancelled. Deleting a queue waits for these jobs,
// so that the queue's rejected messages are not deleted with the queue.
func (d *Tracker) AfterJobs(q entry.QueueID, f func()) {
	if jobs := d.jobsOf(q); len(jobs) > 0 {
		j := jobs[len(jobs)-1]
		j.after = append(j.after, f)
		// Make StartJobs look at the queue again. If the queue has too many kept messages, its waiting jobs may never
		// start, and StartJobs then lets f wait only for the started ones: see attachAfter.
		d.Reconsider(q)
		return
	}
	f()
}

// AwaitDeadLetters waits until the currently dead messages are dead-lettered or wait for memory or disk space, this
// broker no longer leads the group, or ctx ends. Safe from any goroutine.
func (d *Tracker) AwaitDeadLetters(ctx context.Context) {
	done := make(chan struct{})
	waits, _ := raftgroup.AskReadOnly(ctx, d.replica.Loop, func() bool {
		queues := d.Busy()
		left := base.NewCountdown(len(queues), func() { close(done) })
		for _, q := range queues {
			d.answerLater(q, left.Done)
		}
		return len(queues) > 0
	})
	if waits {
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
}

// KeepRecord stores the last record of a queue that the topology has unregistered. REQUIRES: this broker leads.
func (d *Tracker) KeepRecord(record *topology.Queue) {
	d.unregistered[record.ID] = record
	d.Reconsider(record.ID) // The jobs of a frozen queue have waited.
}

// KeptRecord returns the record that KeepRecord has stored, or nil. Neither method concerns kept messages.
func (d *Tracker) KeptRecord(q entry.QueueID) *topology.Queue { return d.unregistered[q] }

// DiscardVhost gives up the unfinished dead letters of a deleted vhost's queues. They must not reach a later vhost
// of the same name. DiscardVhost drops the records that KeepRecord has stored, so call it after
// queuegroup.Deletions.Discard, which calls KeepRecord. Safe from any goroutine.
func (d *Tracker) DiscardVhost(vhost string) {
	d.replica.Loop.Call(func() {
		// Without a queue's record, the worker can't route its dead letters.
		maps.DeleteFunc(d.unregistered, func(_ entry.QueueID, q *topology.Queue) bool { return q.Vhost == vhost })
	})
}
