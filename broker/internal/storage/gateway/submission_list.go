package gateway

import "time"

// submissionList owns the submissions that have no result yet, and their sequence numbers. Client.mu guards it.
type submissionList struct {
	// unconfirmed holds the submissions from sequence firstSeq on. Completed submissions are nil.
	unconfirmed       []*Submission
	firstSeq, lastSeq uint64
	progress          time.Time // when the last result arrived
}

// add gives a submission the next sequence number, and keeps it.
func (l *submissionList) add(s *Submission, now time.Time) {
	l.lastSeq++
	s.seq, s.since = l.lastSeq, now
	l.unconfirmed = append(l.unconfirmed, s)
}

// covers reports whether a sequence number has a place in l.unconfirmed.
func (l *submissionList) covers(seq uint64) bool {
	return seq >= l.firstSeq && seq-l.firstSeq < uint64(len(l.unconfirmed))
}

// get returns a submission, or nil if it has completed. REQUIRES: l covers seq.
func (l *submissionList) get(seq uint64) *Submission { return l.unconfirmed[seq-l.firstSeq] }

// remove forgets a submission. REQUIRES: l covers seq.
func (l *submissionList) remove(seq uint64) {
	l.unconfirmed[seq-l.firstSeq] = nil
	l.trim()
}

// takeAll empties the list, and returns its content. Completed submissions are nil.
func (l *submissionList) takeAll() []*Submission {
	all := l.unconfirmed
	l.unconfirmed, l.firstSeq = nil, l.lastSeq+1
	return all
}

// takeIf removes and returns the chosen submissions.
func (l *submissionList) takeIf(isChosen func(*Submission) bool) (taken []*Submission) {
	for i, s := range l.unconfirmed {
		if s != nil && isChosen(s) {
			taken = append(taken, s)
			l.unconfirmed[i] = nil
		}
	}
	l.trim()
	return taken
}

// trim drops completed submissions from the front of l.unconfirmed.
func (l *submissionList) trim() {
	n := 0
	for n < len(l.unconfirmed) && l.unconfirmed[n] == nil {
		n++
	}
	l.firstSeq += uint64(n)
	l.unconfirmed = l.unconfirmed[n:]
	if len(l.unconfirmed) == 0 {
		l.unconfirmed = nil
	}
}

// takeTimedOut returns the submissions that have waited for at least the timeout. Nothing times out while results
// keep arriving, since the leader is only slow in that case.
//
// A submission with NoTimeout, such as one with acks, stays in the list until it is applied. If it also has
// publishes that await a confirm (WantsConfirm), it is returned all the same, so that the caller nacks them. It is
// then marked as finished, so that its callback runs only once.
func (l *submissionList) takeTimedOut(now time.Time, timeout time.Duration) (timedOut []*Submission) {
	if timeout <= 0 {
		return nil
	}
	for i, s := range l.unconfirmed {
		if s == nil {
			continue
		}
		// The list is ordered by age, so if this submission is not overdue, no later one is.
		if now.Sub(s.since) < timeout || now.Sub(l.progress) < timeout {
			break
		}
		if s.finished || (s.NoTimeout && !s.WantsConfirm) {
			continue
		}
		timedOut = append(timedOut, s)
		if s.NoTimeout {
			s.finished = true
		} else {
			l.unconfirmed[i] = nil
		}
	}
	l.trim()
	return timedOut
}
