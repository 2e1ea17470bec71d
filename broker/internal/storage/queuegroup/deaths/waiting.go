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

// Once a queue has maxKept kept messages, it starts no jobs other than retries. A kept message costs 52 bytes more
// than before its death, so a long backlog would otherwise fill the memory.
const maxKept = maxStartedDeaths

// maxLoggedWaiting is how many rejected messages may wait for memory. A logged death takes memory too, so further
// rejections get no answer yet, which stops their connections.
const maxLoggedWaiting = 1 << 18

// hasMaxKept reports whether the queue has reached maxKept.
func (l *deadLetterJobs) hasMaxKept() bool { return len(l.kept.messages) >= maxKept }

// mustHoldBack reports whether StartJobs must call holdBack, and answer the waiting rejections early. The argument
// names the resource that the queue's dead letters wait for.
func (l *deadLetterJobs) mustHoldBack(lacks figures.Shortage) bool {
	switch lacks {
	case figures.LacksNothing:
		return l.hasMaxKept()
	case figures.LacksMemory:
		// Beyond this limit the jobs go on waiting, but further rejections stay unlogged and unanswered.
		return l.loggedWaiting() < maxLoggedWaiting
	default:
		return true
	}
}

// loggedWaiting returns the number of logged deaths in the waiting jobs.
func (l *deadLetterJobs) loggedWaiting() (n uint64) {
	for _, j := range l.waiting() {
		if j.isLogged() {
			n += j.size
		}
	}
	return n
}

// holdBack prepares the waiting jobs for a long wait. It sorts them by rank, appends the ops that log the deaths of
// rejected messages, and merges the jobs that are alike.
//
// In this example, the numbers are message ids, and the new ops log the deaths of 7 and 8:
//
//	before   expired 1-2 | rejected 7 | retry | rejected 8 | expired 3
//	after    retry | rejected 7-8 | expired 1-3
//
// The jobs that l.answers wait for may have been merged away too. So the caller must remove those answers, and give
// them after the ops are applied.
func (l *deadLetterJobs) holdBack(ops []byte) []byte {
	waiting := l.takeWaiting()
	slices.SortStableFunc(waiting, func(a, b *deadLetterJob) int { return cmp.Compare(a.rank(), b.rank()) })
	var callbacks []func()
	for _, j := range waiting {
		if j.Cause == queue.Rejected {
			ops = l.appendDeaths(ops, j)
			j.channel = noChannel // No later leader delivers these messages again: see HasRejections.
		}
		// The job may be merged away, so its callbacks need a new place.
		callbacks = append(callbacks, j.after...)
		j.after = nil
		l.mergeOrAppend(j)
	}
	l.attachAfter(callbacks)
	return ops
}

// takeWaiting removes and returns the jobs that have not started.
func (l *deadLetterJobs) takeWaiting() []*deadLetterJob {
	waiting := slices.Clone(l.waiting())
	l.jobs = slices.Delete(l.jobs, l.started, len(l.jobs))
	return waiting
}

// mergeOrAppend merges a job into the last waiting job if it can, and appends it otherwise.
func (l *deadLetterJobs) mergeOrAppend(j *deadLetterJob) {
	waiting := l.waiting()
	if last := len(waiting) - 1; last >= 0 && waiting[last].canAbsorb(j) {
		waiting[last].absorb(j)
	} else {
		l.jobs = append(l.jobs, j)
	}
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

// These ranks order the jobs that are held back, the lowest first.
const (
	// Retries come first, because only they can bring the queue below maxKept, so that other jobs may start.
	rankRetry = iota
	// These jobs' deaths are logged, or holdBack is about to log them.
	rankLogged
	// These jobs' deaths will be logged when they start, and will then get the highest sequence numbers. Jobs must
	// finish in the order of those numbers.
	rankUnlogged
)

func (j *deadLetterJob) rank() int {
	switch {
	case j.isRetry:
		return rankRetry
	case j.isLogged(), j.Cause == queue.Rejected:
		return rankLogged
	}
	return rankUnlogged
}

func (j *deadLetterJob) canAbsorb(next *deadLetterJob) bool {
	areAlike := j.rank() == next.rank() && j.Cause == next.Cause
	return areAlike && !j.isRetry && j.size < maxStartedDeaths
}

// absorb adds the messages of the next job to j.
func (j *deadLetterJob) absorb(next *deadLetterJob) {
	for _, r := range next.Ranges {
		if last := len(j.Ranges) - 1; last >= 0 && j.Ranges[last].Last+1 == r.First {
			j.Ranges[last].Last = r.Last
		} else {
			j.Ranges = append(j.Ranges, r)
		}
	}
	j.size += next.size
	j.last = next.last
}

func (d *Tracker) sourceOf(q entry.QueueID) room.Source {
	return room.Source{Group: d.replica.ID, Queue: q}
}

// Lacks returns the resource that a queue's messages wait for on their way to other queues: memory, disk space, a
// target queue, or a free place in it.
func (d *Tracker) Lacks(q entry.QueueID) figures.Shortage {
	lacks := d.Room.Lacks(d.sourceOf(q))
	if l := d.queues[q]; lacks == figures.LacksNothing && l != nil {
		return l.kept.lacks
	}
	return lacks
}

// AwaitsTarget reports whether a queue keeps messages until a target takes them.
func (d *Tracker) AwaitsTarget(q entry.QueueID) bool {
	l := d.queues[q]
	return l != nil && l.kept.lacks != figures.LacksNothing
}

// OnWait is called when a queue has begun or has ceased to wait for room. Safe from any goroutine.
func (d *Tracker) OnWait(q entry.QueueID) {
	d.replica.Loop.Call(func() {
		d.recorder.Changes.Note(q) // Lacks has a new result, so the brokers must sample the queue's statistics again.
		d.Reconsider(q)
	})
}
