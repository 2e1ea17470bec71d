package messaging

import "slices"

// Mark stands for the publishes and settlements that a connection has made up to some point.
type Mark struct {
	outbox *outbox
	last   uint64 // the number of the last submission before the mark
	left   int    // how many of those submissions are in flight; guarded by the outbox's mutex
}

// Mark flushes, and returns a mark. Another goroutine can wait for it, while the reader goes on.
// REQUIRES: the connection uses no transactions, because only the reader's submissions have numbers.
func (c *Connection) Mark() *Mark {
	c.submitter.flushAndCount()
	return c.outbox.addMark(c.submitter.submitted)
}

// AwaitConfirms is like Connection.AwaitConfirms, for the publishes before the mark. The reader must not call it.
func (m *Mark) AwaitConfirms() bool { return m.outbox.awaitMark(m) }

func (o *outbox) addMark(last uint64) *Mark {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := &Mark{outbox: o, last: last, left: o.mu.submissions.Count}
	if m.left > 0 {
		o.mu.marks = append(o.mu.marks, m)
	}
	return m
}

// countForMarks notes that a submission has completed. REQUIRES: mu held.
func (o *outbox) countForMarks(s *submission) {
	for _, m := range o.mu.marks {
		if s.number <= m.last {
			m.left--
		}
	}
	o.mu.marks = slices.DeleteFunc(o.mu.marks, func(m *Mark) bool { return m.left == 0 })
}

func (o *outbox) awaitMark(m *Mark) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for m.left+len(o.mu.confirms) > 0 {
		if o.mustNotWait() {
			return false
		}
		o.room.Wait()
	}
	return true
}
