package deadletter

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// backlog holds the unfinished jobs of one queue, in the order in which Worker.Take received them.
// It is guarded by Worker.mu.
type backlog struct {
	jobs []*Job
	next int // the worker has handled jobs[:next]
	// queued is true while the backlog is runnable or blocked, or while the worker handles jobs[next].
	queued bool
}

// merge returns the next job. It first moves the messages of later jobs into that job, until the job
// has about lookupSize messages. As a result, the log entries of these messages are read only once.
// The emptied jobs finish together with the returned job.
func (b *backlog) merge() *Job {
	j := b.jobs[b.next]
	if j.merged || j.Cancelled() {
		return j
	}
	j.merged = true
	n := entry.Count(j.rest)
	for _, later := range b.jobs[b.next+1:] {
		if n >= lookupSize || later.Cause != j.Cause || later.Source != j.Source {
			break
		}
		n += entry.Count(later.rest)
		j.rest, j.number = append(j.rest, later.rest...), later.number
		later.rest, later.merged = nil, true
	}
	return j
}

// pop removes and returns the first backlog of a list.
func pop(backlogs *[]*backlog) *backlog {
	b := (*backlogs)[0]
	(*backlogs)[0] = nil
	*backlogs = (*backlogs)[1:]
	return b
}

// enqueue puts a job into the backlog of its queue. REQUIRES: mu held.
func (w *Worker) enqueue(j *Job) {
	b := w.mu.backlogs[j.Queue]
	if b == nil {
		b = &backlog{}
		w.mu.backlogs[j.Queue] = b
	}
	j.backlog = b
	b.jobs = append(b.jobs, j)
	if !b.queued {
		b.queued = true
		w.mu.runnable = append(w.mu.runnable, b)
	}
}

// next returns a job that is not blocked, and waits for one if necessary. Once the worker has
// stopped, further calls return the remaining jobs one by one, even blocked ones, and then nil.
func (w *Worker) next() (j *Job, stopped bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		if b := w.admit(); b != nil {
			return b.merge(), false
		}
		if len(w.mu.runnable) > 0 {
			break
		}
		if w.mu.stopped {
			for _, b := range w.mu.backlogs {
				if b.next < len(b.jobs) {
					w.mu.runnable = append(w.mu.runnable, b)
				}
			}
			slices.SortFunc(w.mu.runnable, func(a, b *backlog) int { return cmp.Compare(a.jobs[a.next].number, b.jobs[b.next].number) })
			if len(w.mu.runnable) == 0 {
				return nil, true
			}
			break
		}
		w.config.Bodies.Release()
		w.changed.Wait()
	}
	return pop(&w.mu.runnable).merge(), w.mu.stopped
}

// handled records that the worker has handled j, and advances j's backlog to the next job.
func (w *Worker) handled(j *Job) {
	w.mu.Lock()
	b := j.backlog
	b.next++
	if b.queued = b.next < len(b.jobs); b.queued {
		w.mu.runnable = append(w.mu.runnable, b)
	}
	w.mu.Unlock()
	w.closeOne(j)
}

// closeOne decrements j.open, the number of the job's pending steps. It then calls Job.Done on the
// finished jobs at the front of the backlog.
func (w *Worker) closeOne(j *Job) {
	w.mu.Lock()
	j.open--
	b, n := j.backlog, 0
	for n < b.next && b.jobs[n].open == 0 {
		n++
	}
	done := slices.Clone(b.jobs[:n])
	clear(b.jobs[:n])
	b.jobs = b.jobs[n:]
	b.next -= n
	if len(b.jobs) == 0 && w.mu.backlogs[j.Queue] == b {
		delete(w.mu.backlogs, j.Queue)
	}
	w.changed.Broadcast()
	w.mu.Unlock()
	for _, j := range done {
		j.Done()
	}
}
