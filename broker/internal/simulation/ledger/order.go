package ledger

import (
	"slices"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// checkOrder demands that one publisher's messages on one route arrive in order, unless they have the flag.
// It leaves out dead letters, which come in the order of their deaths. It also leaves out a message that was
// sent before the queue was bound, since only its retry may have reached the queue.
func (l *Ledger) checkOrder(client string, q *Queue, arrivals []*arrival) {
	type path struct {
		publisher *Publisher
		route     *Route
	}
	newest := map[path]*arrival{}
	for _, a := range arrivals {
		m := a.message
		if a.flagged || !slices.Contains(m.due, q) {
			continue
		}
		p := path{m.publisher, m.route}
		before := newest[p]
		if before == nil || before.message.number <= m.number {
			newest[p] = a
			continue
		}
		excuse := l.excuseForOrder(q, before, a)
		if excuse == nil {
			l.broken(m, "%s gave %v to %s after %v, which %s had sent later", q.Name, m, client, before.message, m.publisher.name)
			return
		}
		l.excuse(excuse)
	}
}

// excuseForOrder returns why a message may arrive after a newer one, or nil.
func (l *Ledger) excuseForOrder(q *Queue, newer, late *arrival) *losses.Excuse {
	m := late.message
	// The queue may have taken the message back from another consumer, at which it never arrived.
	followsAnother := func(c *Consumer) bool { return c.queue == q && c != late.consumer && c.began <= late.at }
	switch {
	case !m.promised, m.refused, m.copies > 1:
		return losses.StoredLate
	case m.resumed && !newer.message.promised: // A closing connection of MQTT takes only messages of QoS 0.
		return losses.StoredLate
	case q.Link.wasTroubled(period{m.sent, newer.at}):
		return losses.OvertakenInLink
	case q.Link != nil && q.Link.mayRepeat(m, m.fates[q].arrivals[0].at, late.at):
		return q.Link.Repeats
	case q.Link.mayReplay(m, late.at):
		return losses.ShovelRewound
	case !q.Stream && late.hidesFlag() && slices.ContainsFunc(l.consumers, followsAnother):
		return losses.QoS0
	}
	return nil
}
