package ledger

import (
	"maps"
	"slices"
	"strings"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// Totals are the sums of a run.
type Totals struct{ Sent, Promised, Delivered int }

// Totals counts the messages so far. Delivered counts a message once for each queue.
func (l *Ledger) Totals() (t Totals) {
	defer l.lock()()
	t.Sent = len(l.messages)
	for _, m := range l.messages {
		if m.promised {
			t.Promised++
		}
		t.Delivered += len(m.fates)
	}
	return t
}

// excuses are the rows of the manual that this ledger uses.
var excuses = []*losses.Excuse{
	losses.PublishedAgain, losses.ConsumerEnded, losses.AckMetEnd, losses.BrokerAbsent, losses.PausedClock, losses.InexactLink,
	losses.StreamShovel, losses.ShovelRewound, losses.QueueDeleted, losses.SessionEnded, losses.QoS0, losses.StoredLate, losses.OvertakenInLink,
}

// Shares returns how often Judge has used each excuse.
func (l *Ledger) Shares() (s losses.Shares) {
	defer l.lock()()
	for _, e := range excuses {
		s.Count(e, 0)
	}
	s.Add(l.shares)
	return s
}

// excuse counts an excuse, unless it is nil. It requires the lock.
func (l *Ledger) excuse(e *losses.Excuse) {
	if e != nil {
		l.shares.Count(e, 1)
	}
}

// Owed counts the promised messages that a queue must still deliver, or that no consumer has settled.
func (l *Ledger) Owed(q *Queue) (n int) {
	defer l.lock()()
	for _, m := range l.messages {
		if slices.Contains(m.debtors(), q) && m.excuseForLoss(q) == nil {
			n++
		}
	}
	return n
}

// debtors returns the queues in which no consumer has settled a promised message.
func (m *Message) debtors() (queues []*Queue) {
	if !m.promised {
		return nil
	}
	for _, q := range m.due {
		if debtor := m.debtorFrom(q); debtor != nil {
			queues = append(queues, debtor)
		}
	}
	return queues
}

// debtorFrom follows a message from a queue to its dead letters.
func (m *Message) debtorFrom(q *Queue) *Queue {
	f := m.fates[q]
	switch {
	case q == nil, f != nil && f.acked:
		return nil
	case f != nil && f.rejected:
		return m.debtorFrom(q.Dead)
	default:
		return q
	}
}

// excuseForLoss returns nil if the queue must deliver the message.
func (m *Message) excuseForLoss(q *Queue) *losses.Excuse {
	if q.ended == nil && q.MayLoseTransient && m.transient {
		return losses.QoS0
	}
	return q.ended
}

// Judge applies the rules that need the whole run. Call it once, after all queues were emptied, and all
// streams were read.
func (l *Ledger) Judge() {
	defer l.lock()()
	for _, m := range l.messages {
		l.checkLosses(m)
		for _, q := range slices.SortedFunc(maps.Keys(m.fates), byName) {
			l.checkRepeats(m, q)
		}
	}
	for _, c := range l.consumers {
		l.checkOrder(c.name, c.queue, c.arrivals)
	}
	for _, r := range l.readers {
		r.checkGaps()
	}
	for stream, known := range l.streams {
		var inOrder []*arrival
		for _, offset := range slices.Sorted(maps.Keys(known)) {
			inOrder = append(inOrder, &arrival{message: known[offset]})
		}
		l.checkOrder("its readers", stream, inOrder)
	}
}

func byName(a, b *Queue) int { return strings.Compare(a.Name, b.Name) }

func (l *Ledger) checkLosses(m *Message) {
	for _, q := range m.debtors() {
		switch excuse := m.excuseForLoss(q); {
		case excuse == nil:
			l.broken(m, "%v was promised, but is lost in %s", m, q.Name)
		case q.ended == nil || m.sent <= q.endedAt: // A later message was never meant for that queue.
			l.excuse(excuse)
		}
	}
}
