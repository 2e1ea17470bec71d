package raftgroup

import (
	"time"

	"github.com/mirrormq/mirrormq/replicate"
)

// quorumWait is an applied submission that still waits for its ack quorum, because that quorum
// needs more replicas than the commit needed.
type quorumWait struct {
	proposal
	outcome Outcome
	since   time.Time
}

// quorumQueue holds the submissions that wait for one quorum, in the order of their entries.
type quorumQueue struct {
	quorum  replicate.Quorum
	waiting []quorumWait
}

// quorumWaits holds one quorumQueue for each quorum that any submission has waited for.
type quorumWaits []quorumQueue

func (qs quorumWaits) len() (n int) {
	for i := range qs {
		n += len(qs[i].waiting)
	}
	return n
}

func (qs *quorumWaits) add(w quorumWait) {
	for i := range *qs {
		if q := &(*qs)[i]; q.quorum == w.submission.Quorum {
			q.waiting = append(q.waiting, w)
			return
		}
	}
	*qs = append(*qs, quorumQueue{w.submission.Quorum, []quorumWait{w}})
}

// confirm completes the submissions whose quorum is reached. The first callback returns the last index
// that satisfies a given quorum. The cost is O(quorums in use + completed submissions).
func (qs quorumWaits) confirm(confirmed func(replicate.Quorum) uint64, succeed func(proposal, Outcome)) {
	for i := range qs {
		q := &qs[i]
		if len(q.waiting) == 0 {
			continue
		}
		for index := confirmed(q.quorum); len(q.waiting) > 0 && q.waiting[0].index <= index; {
			w := q.remove()
			succeed(w.proposal, w.outcome)
		}
	}
}

// expire fails the submissions that began to wait before the given time. Their clients have already
// seen a timeout by then.
func (qs quorumWaits) expire(before time.Time) {
	for i := range qs {
		for q := &qs[i]; len(q.waiting) > 0 && q.waiting[0].since.Before(before); {
			q.remove().submission.complete(Outcome{Err: ErrPublishTimeout})
		}
	}
}

func (qs quorumWaits) refuse(err error) {
	for i := range qs {
		for q := &qs[i]; len(q.waiting) > 0; {
			q.remove().submission.complete(Outcome{Err: err})
		}
	}
}

// remove removes and returns the oldest wait. REQUIRES: the queue is not empty.
func (q *quorumQueue) remove() quorumWait {
	w := q.waiting[0]
	q.waiting[0] = quorumWait{}
	if q.waiting = q.waiting[1:]; len(q.waiting) == 0 {
		q.waiting = nil
	}
	return w
}
