package messaging

import "slices"

// Mark stands for the publishes and settlements that a connection has submitted up to some point. With a Mark,
// another goroutine can wait for exactly those, while the reader submits more. The reader numbers its submissions,
// so the Mark counts down as the submissions up to its number complete.
type Mark struct {
	inFlight *inFlight
	last     uint64 // the number of the last submission before the mark
	left     int    // how many of those submissions are in flight; guarded by the outbox's lock
}

// Mark flushes, and returns a mark. Another goroutine can wait for it, while the reader goes on.
// REQUIRES: the connection uses no transactions. Another goroutine submits those, and only the reader's submissions
// have numbers.
func (c *Connection) Mark() *Mark {
	c.submitter.flushAndCount()
	c.submitter.hurry()
	return c.inFlight.addMark(c.submitter.submitted)
}

// AwaitConfirms waits until the submissions before the mark have completed, and the writer has taken their confirms.
// It returns false if the connection closes first. The reader must not call it.
func (m *Mark) AwaitConfirms() bool { return m.inFlight.awaitMark(m) }

// addMark returns a mark for the submissions that are in flight now. The argument is the number of the latest one.
func (f *inFlight) addMark(last uint64) *Mark {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	m := &Mark{inFlight: f, last: last, left: f.windows.Submissions.Count}
	if m.left > 0 {
		f.marks = append(f.marks, m)
	}
	return m
}

// countForMarks notes that a submission has completed. REQUIRES: the outbox's lock is held.
func (f *inFlight) countForMarks(s *submission) {
	for _, m := range f.marks {
		if s.number <= m.last {
			m.left--
		}
	}
	f.marks = slices.DeleteFunc(f.marks, func(m *Mark) bool { return m.left == 0 })
}

// awaitMark implements Mark.AwaitConfirms.
func (f *inFlight) awaitMark(m *Mark) bool {
	f.outbox.Lock()
	defer f.outbox.Unlock()
	for m.left > 0 || f.outbox.HasConfirms() {
		if f.outbox.MustNotWait() {
			return false
		}
		f.outbox.Wait()
	}
	return true
}
