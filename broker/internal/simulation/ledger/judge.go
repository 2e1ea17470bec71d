package ledger

import (
	"maps"
	"slices"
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

// Owed counts the promised messages that a queue must still deliver, or that no consumer has settled.
func (l *Ledger) Owed(q *Queue) (n int) {
	defer l.lock()()
	for _, m := range l.messages {
		if slices.Contains(m.debtors(), q) {
			n++
		}
	}
	return n
}

// debtors returns the queues that still owe the message.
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
	case q == nil, q.ended, q.MayLoseTransient && m.transient, f != nil && f.acked:
		return nil
	case f != nil && f.rejected:
		return m.debtorFrom(q.Dead)
	default:
		return q
	}
}

// Judge applies the rules that need the whole run. Call it after all queues were emptied, and all
// streams were read.
func (l *Ledger) Judge() {
	defer l.lock()()
	for _, m := range l.messages {
		for _, q := range m.debtors() {
			l.broken(m, "%v was promised, but is lost in %s", m, q.Name)
		}
	}
	for _, c := range l.consumers {
		l.checkOrder(c.name, c.queue, c.unflagged)
	}
	for _, r := range l.readers {
		r.checkGaps()
	}
	for stream, known := range l.streams {
		var inOrder []*Message
		for _, offset := range slices.Sorted(maps.Keys(known)) {
			inOrder = append(inOrder, known[offset])
		}
		l.checkOrder("its readers", stream, inOrder)
	}
}

// checkOrder leaves out messages without a promise, and refused or repeated ones: they may be stored late.
func (l *Ledger) checkOrder(client string, q *Queue, arrived []*Message) {
	if q.Unordered || q.MayDouble {
		return
	}
	type path struct {
		publisher *Publisher
		route     *Route
	}
	last := map[path]*Message{}
	for _, m := range arrived {
		if !slices.Contains(m.due, q) { // Only its retry may have reached a queue that was bound later.
			continue
		}
		if !m.promised || m.refused || m.copies > 1 {
			continue
		}
		p := path{m.publisher, m.route}
		if before := last[p]; before != nil && before.number > m.number {
			l.broken(m, "%s gave %v to %s after %v, which %s had sent later", q.Name, m, client, before, m.publisher.name)
			return
		}
		last[p] = m
	}
}
