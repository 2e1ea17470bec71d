package bridge

import (
	"errors"
	"time"
)

// idlePolls is how long, in units of Config.Poll, the old broker's count lasts for a queue that nobody uses here.
const idlePolls = 5

// countOutcome says what a sweep has learned about a queue.
type countOutcome uint8

const (
	countKnown   countOutcome = iota // both sides have answered
	countUnknown                     // the count has failed, or was skipped; a running worker halts
	countLate                        // a side has not answered yet; a worker goes on, and the next sweep counts anew
)

// reading is one count of a queue on both sides.
type reading struct {
	began     time.Time
	here, old Side
	err       error // of the side that has failed
	missing   bool  // err says that the old broker has no such queue
}

// count counts a queue here and then at the old broker, and fills in sit.here and sit.old. The worker w
// may be nil.
func (s *session) count(q *queue, w *worker, sit *situation) countOutcome {
	if !q.counting.due() {
		s.keepFromExpiring(q, sit.expiring)
		return countUnknown
	}
	r := reading{began: time.Now()}
	runsBefore := w.runsSoFar()
	r.here, r.err = s.here.count(q.name)
	if r.err == nil {
		if w == nil && !sit.expiring && q.maySkipOldBroker(r, s.config) {
			return countUnknown
		}
		r.old, r.err = s.old.count(q.name)
		r.missing = errors.Is(r.err, errMissing)
	}
	if errors.Is(r.err, errLate) {
		return countLate
	}
	r.leaveOutWorker(w, runsBefore)
	if r.err != nil {
		q.delayNextCount(r, s.config)
		q.report(r)
		return countUnknown
	}
	r.old.Consumers -= q.deadConsumers(r.old, s.config)
	q.counting = retry{}
	q.report(r)
	sit.here = r.here
	sit.old = r.old
	return countKnown
}

// keepFromExpiring uses a queue here while its counts pause: a count is a passive declare, which renews
// x-expires. Otherwise the queue could expire here while it is down at the old broker.
func (s *session) keepFromExpiring(q *queue, expiring bool) {
	if expiring && !q.status().Missing {
		_, _ = s.here.count(q.name) // The next full count reports a failure.
	}
}

// maySkipOldBroker reports whether the old broker's last count is recent enough for a queue that has had
// neither messages nor consumers here, in this reading and the one before. A drain needs every count.
func (q *queue) maySkipOldBroker(r reading, c *Config) bool {
	before := q.status()
	unused := r.here == Side{} && before.Here == Side{}
	return unused && !q.mode.drains() && r.began.Sub(before.Checked) < idlePolls*c.Poll
}

// runsSoFar returns worker.runs, or 0 if w is nil or never has a consumer.
func (w *worker) runsSoFar() uint64 {
	if w == nil || w.polls {
		return 0
	}
	return w.runs.Load()
}

// leaveOutWorker subtracts the bridge's own consumer, if it may have existed at any time of the reading.
// Otherwise the bridge would take itself for a client.
func (r *reading) leaveOutWorker(w *worker, runsBefore uint64) {
	wasRunning := runsBefore%2 == 1 // Each start and each end raises worker.runs.
	if !wasRunning && w.runsSoFar() == runsBefore {
		return
	}
	source := &r.old
	if w.direction == toOld {
		source = &r.here
	}
	source.Consumers = max(source.Consumers-1, 0)
}

// delayNextCount backs off after a failed reading. The pause stays short if the old broker lacks a queue
// that matters, because a client may declare it there at any time.
func (q *queue) delayNextCount(r reading, c *Config) {
	longest := c.MaxPause
	matters := r.here != Side{} || q.mode.drains()
	if r.missing && matters {
		longest = min(longest, c.Turn/4)
	}
	q.counting.failed(c.Poll, longest)
}

// report puts a reading into the queue's status. A missing queue is an answer. Any other failure clears
// Status.Checked, so that the migration can't take the old counts as proof of an empty queue.
func (q *queue) report(r reading) {
	q.mu.Lock()
	defer q.mu.Unlock()
	status := &q.mu.status
	status.Missing = r.missing
	if r.err != nil && !r.missing {
		status.Checked = time.Time{}
		q.mu.countProblem = r.err.Error()
		return
	}
	status.Checked = r.began
	status.Old = r.old
	status.Here = r.here
	q.mu.countProblem = ""
}
