package deaths

import (
	"github.com/mirrormq/mirrormq/broker/internal/storage/raftgroup"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// maxStartedDeaths is a soft limit on how many dead messages of a queue are logged and handed to the
// worker at a time. Each such message costs 36 bytes on every replica. The other dead messages wait at
// the leader, as id ranges.
const maxStartedDeaths = 1 << 16

// StartJobs starts the waiting jobs of the queues that are due, in order, as far as mayStartNext allows. It logs their
// deaths, and hands the jobs to the worker once those ops are applied. The ops of all queues share one submission, and
// another one begins whenever they fill a batch.
//
// If a queue's jobs must be held back, StartJobs still logs the deaths of rejected messages, and then answers those
// rejections: see waiting.go.
func (d *Tracker) StartJobs() {
	// The op that logs a death needs a format level that a starting broker may not have raised yet. So wait until
	// the topology is ready.
	if len(d.due) == 0 || !d.Worker.IsTopologyReady() {
		return
	}
	due := d.due
	d.due = nil
	batch := startingJobs{ops: raftgroup.TakeOps()}
	var earlyAnswers []answer
	for _, l := range due {
		// The other group of a frozen queue would not learn of a new death, and would deliver the message.
		if d.replica.State.IsFrozen(l.queue) && d.unregistered[l.queue] == nil {
			continue
		}
		lacks := d.Room.Lacks(d.sourceOf(l.queue))
		if l.mustHoldBack(lacks) {
			batch.ops = l.holdBack(batch.ops)
			earlyAnswers = append(earlyAnswers, l.answers...)
			l.answers = nil
		}
		for l.mayStartNext(lacks) {
			if len(batch.ops) >= raftgroup.MaxBatchBytes {
				d.handOverAfter(batch.ops, batch.jobs)
				batch = startingJobs{ops: raftgroup.TakeOps()}
			}
			batch.startNext(l)
		}
	}
	d.handOverAfter(batch.ops, batch.jobs)
	if len(earlyAnswers) > 0 {
		d.replica.Loop.After(func() { giveAnswers(earlyAnswers) })
	}
}

// mayStartNext reports whether the first waiting job may start. The argument names the resource that the queue's dead
// letters wait for.
func (l *deadLetterJobs) mayStartNext(lacks figures.Shortage) bool {
	waiting := l.waiting()
	switch {
	case len(waiting) == 0 || l.startedMessages >= maxStartedDeaths:
		return false
	case waiting[0].isRetry:
		return true // A retry must start even at maxKept, because only retries reduce the kept messages.
	case lacks != figures.LacksNothing && l.started > 0:
		// While room is short, one started job is enough. The others wait here, where they can still be merged.
		return false
	}
	return !l.hasMaxKept()
}

// startingJobs are jobs that start together, with the ops that must be applied before the worker gets them.
type startingJobs struct {
	jobs []*deadLetterJob
	ops  []byte
}

// startNext starts a queue's first waiting job.
func (s *startingJobs) startNext(l *deadLetterJobs) {
	j := l.waiting()[0]
	l.started++
	l.startedMessages += j.size
	s.ops = l.appendDeaths(s.ops, j)
	s.jobs = append(s.jobs, j)
}

// appendDeaths appends the op that has to be committed before a job's dead letters are published.
func (l *deadLetterJobs) appendDeaths(ops []byte, j *deadLetterJob) []byte {
	if j.isLogged() {
		return ops
	}
	ops = queue.AppendDie(ops, j.Queue, j.Cause, l.series, l.last+1, j.Ranges)
	l.last += j.size
	j.last = l.last
	return ops
}

// handOverAfter hands jobs to the worker once the ops are applied, if this broker is still the leader.
func (d *Tracker) handOverAfter(ops []byte, jobs []*deadLetterJob) {
	term := d.replica.Loop.Term()
	handOver := func() {
		for _, j := range jobs {
			if d.replica.Loop.Err() == nil && d.replica.Loop.Term() == term && !j.Cancelled() {
				d.Worker.Take(j.Job)
			}
		}
	}
	if len(ops) == 0 {
		raftgroup.GiveOps(ops)
		handOver()
		return
	}
	d.replica.Loop.SubmitInternal(&raftgroup.Submission{Ops: ops, OnApplied: []func(){handOver}})
}
