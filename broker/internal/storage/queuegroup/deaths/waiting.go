package deaths

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/broker/internal/storage/room"
	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/figures"
	"github.com/mirrormq/mirrormq/queue"
)

// A queue's dead letters can wait for days, for one of two reasons. The first is a lack of "room", which is package
// room's word for memory and disk space. The second is that the queue already has maxKept kept messages: dead messages
// that stay in the queue, usually because their targets have refused them (kept.go). A job dead-letters a set of
// messages that died of the same cause. The jobs that can't start are "held back". Such a long wait has two dangers.
//
// The first danger is a deadlock. A client's rejection is normally answered when its job has finished, and a
// connection stops reading while too many of its rejections have no answer. Its acks would then wait too, although
// those acks may free the room that the dead letters need. So the leader logs the deaths of rejected messages at once,
// even if their job is held back, and answers after that commit. The early answer is safe, because no later leader
// delivers a message whose death is in the log.
//
// The second danger is that the waiting jobs fill the memory. Each job costs some hundred bytes, although it may have
// only one message. So the leader merges the jobs that it holds back. Deaths other than rejections are logged only
// when their job starts. Until then, they cost only their id ranges.
//
// A queue's list of jobs has two halves: l.jobs[:l.started] have started, and the rest wait. Tracker.StartJobs calls
// holdBack for the waiting half if mustHoldBack says so. It then starts jobs as long as mayStartNext allows it.

// Once a queue has maxKept kept messages, it starts no jobs other than retries. A kept message costs 52 bytes more
// than before its death, so a long backlog would otherwise fill the memory.
const maxKept = maxStartedDeaths

// maxLoggedWaiting is how many rejected messages may wait for memory. A logged death takes memory too, so further
// rejections get no answer yet, which stops their connections.
const maxLoggedWaiting = 1 << 18

// answer is a callback, usually the reply to a rejection, that waits until a job has finished. If the queue's jobs
// are held back, it is called earlier: see answerLater.
type answer struct {
	job  *deadLetterJob
	give func()
}

func giveAnswers(answers []answer) {
	for _, a := range answers {
		a.give()
	}
}

// answerLater calls give once a queue's current jobs have finished. If they must wait, it calls give as soon as the log
// has the deaths of all rejected messages. It also calls give if this broker stops leading.
func (d *Tracker) answerLater(q entry.QueueID, give func()) {
	jobs := d.jobsOf(q)
	if len(jobs) == 0 {
		give()
		return
	}
	l := d.queues[q]
	l.answers = append(l.answers, answer{jobs[len(jobs)-1], give})
	d.reconsider(q)
}

// reconsider makes StartJobs look at a queue's jobs in this round, if it has any.
func (d *Tracker) reconsider(q entry.QueueID) {
	if len(d.jobsOf(q)) > 0 {
		d.due = append(d.due, d.queues[q])
	}
}

// answerFor gives the answers that have waited for a job.
func (l *deadLetterJobs) answerFor(finished *deadLetterJob) {
	for len(l.answers) > 0 && l.answers[0].job == finished {
		give := l.answers[0].give
		l.answers[0] = answer{}
		l.answers = l.answers[1:]
		give()
	}
}

// hasMaxKept reports whether the queue has reached maxKept.
func (l *deadLetterJobs) hasMaxKept() bool { return len(l.kept.messages) >= maxKept }

// mustHoldBack reports whether StartJobs must call holdBack, and answer the waiting rejections early. The argument
// names the resource that the queue's dead letters wait for:
//
//	lacks        result
//	nothing      true if the queue has reached maxKept
//	disk space   true
//	memory       true while the waiting jobs have fewer than maxLoggedWaiting logged deaths
//
// A false result in the last row doesn't end the jobs' wait. Further rejections just stay unlogged and unanswered.
func (l *deadLetterJobs) mustHoldBack(lacks figures.Shortage) bool {
	if lacks == figures.LacksNothing {
		return l.hasMaxKept()
	}
	if lacks != figures.LacksMemory {
		return true
	}
	var logged uint64
	for _, j := range l.jobs[l.started:] {
		// j.last is the number of the job's last death. It is 0 until the deaths are logged.
		if j.last > 0 {
			logged += j.size
		}
	}
	return logged < maxLoggedWaiting
}

// mayStartNext reports whether the first job that is not started may start.
func (l *deadLetterJobs) mayStartNext(lacksRoom bool) bool {
	switch {
	// No job waits, or the started jobs have enough messages already.
	case l.started == len(l.jobs), l.messages >= maxStartedDeaths:
		return false
	// A retry must start even at maxKept, because only retries reduce the kept messages.
	case l.jobs[l.started].isRetry:
		return true
	case lacksRoom && l.started > 0:
		// While room is short, one started job is enough. The others wait here, where they can still be merged.
		return false
	}
	return !l.hasMaxKept()
}

// holdBack prepares the jobs that are not started for a long wait:
//
//  1. It sorts them by rank.
//  2. It appends the ops that log the deaths of rejected messages.
//  3. It merges each job into the previous one, if the two are alike (absorb).
//  4. It attaches the jobs' callbacks of Tracker.AfterJobs anew, because their jobs may have been merged away.
//
// In this example, the numbers are message ids, and the new ops log the deaths of 7 and 8:
//
//	before   expired 1-2 | rejected 7 | retry | rejected 8 | expired 3
//	after    retry | rejected 7-8 | expired 1-3
//
// The jobs that l.answers wait for may have been merged away too. So the caller must remove those answers, and give
// them after the ops are applied.
func (l *deadLetterJobs) holdBack(ops []byte) []byte {
	waiting := slices.Clone(l.jobs[l.started:])
	clear(l.jobs[l.started:])
	l.jobs = l.jobs[:l.started]
	var after []func()
	slices.SortStableFunc(waiting, func(a, b *deadLetterJob) int { return cmp.Compare(a.rank(), b.rank()) })
	for _, j := range waiting {
		if j.Cause == queue.Rejected {
			ops = l.appendDeaths(ops, j)
			// HasRejections treats a job with a channel as one whose messages a later leader might deliver again. That
			// can't happen once the deaths are in the log, so clear the channel.
			j.channel = 0
		}
		after, j.after = append(after, j.after...), nil
		// The first waiting job stays separate, because the job before it, if any, has started.
		if len(l.jobs) == l.started || !l.jobs[len(l.jobs)-1].absorb(j) {
			l.jobs = append(l.jobs, j)
		}
	}
	l.attachAfter(after)
	return ops
}

// attachAfter hands callbacks of Tracker.AfterJobs to the last job, so that they run once all jobs have finished. One
// such callback deletes the queue. If the queue has reached maxKept, its waiting jobs may never start, and that
// deletion would wait forever. In that case the callbacks wait only for the started jobs.
func (l *deadLetterJobs) attachAfter(callbacks []func()) {
	awaited := l.jobs
	if l.hasMaxKept() {
		awaited = l.jobs[:l.started]
	}
	if len(awaited) == 0 {
		for _, f := range callbacks {
			f()
		}
		return
	}
	last := awaited[len(awaited)-1]
	last.after = append(last.after, callbacks...)
}

// rank orders the jobs that are held back, the lowest rank first:
//
//	0   retries, because only they can bring the queue below maxKept, so that other jobs may start
//	1   jobs whose deaths are logged (j.last > 0), and rejections, which holdBack is about to log
//	2   jobs whose deaths will be logged when they start
//
// Rank 2 must follow rank 1. Each death gets a sequence number when it is logged, and jobs must finish in the order of
// those numbers.
func (j *deadLetterJob) rank() int {
	switch {
	case j.isRetry:
		return 0
	case j.last > 0, j.Cause == queue.Rejected:
		return 1
	}
	return 2
}

// absorb adds the messages of the next job to j, if the two are alike. It reports whether it has.
func (j *deadLetterJob) absorb(next *deadLetterJob) bool {
	if j.isRetry || j.rank() != next.rank() || j.Cause != next.Cause || j.size >= maxStartedDeaths {
		return false
	}
	for _, r := range next.Ranges {
		if last := len(j.Ranges) - 1; last >= 0 && j.Ranges[last].Last+1 == r.First {
			j.Ranges[last].Last = r.Last
		} else {
			j.Ranges = append(j.Ranges, r)
		}
	}
	j.size, j.last = j.size+next.size, next.last
	return true
}

func (d *Tracker) sourceOf(q entry.QueueID) room.Source {
	return room.Source{Group: d.replica.ID, Queue: q}
}

// Lacks returns the resource that a queue's messages wait for on their way to other queues: memory, disk space, or a
// free place in a full target queue.
func (d *Tracker) Lacks(q entry.QueueID) figures.Shortage {
	lacks := d.Room.Lacks(d.sourceOf(q))
	// The leader warns once when a full target refuses a dead letter, and notes that in kept.warned. The flag stays
	// set until all kept messages have left, so it also serves as the sign that they wait for a full target.
	if l := d.queues[q]; lacks == figures.LacksNothing && l != nil && l.kept.warned[figures.TargetFull] {
		return figures.LacksTargetRoom
	}
	return lacks
}

// OnWait is called when a queue has begun or has ceased to wait for room. Safe from any goroutine.
func (d *Tracker) OnWait(q entry.QueueID) {
	d.replica.Loop.Call(func() {
		d.recorder.Changes.Note(q) // Lacks has a new result, so the brokers must sample the queue's statistics again.
		d.reconsider(q)
	})
}
