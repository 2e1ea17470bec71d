package ledger

import (
	"fmt"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

// verdict says why two deliveries can be of the same copy of a message, or else has a complaint. A message
// that its consumer has requeued, or has given back by an orderly close, needs no excuse.
type verdict struct {
	excuse    *losses.Excuse
	complaint string
}

// checkRepeats judges each delivery of a message from a queue against the earlier ones.
func (l *Ledger) checkRepeats(m *Message, q *Queue) {
	arrivals := m.fates[q].arrivals
	for i := 1; i < len(arrivals); i++ {
		a, earlier := arrivals[i], arrivals[:i]
		rivals := a.rivalsAmong(earlier, conflict)
		unexplained := a.rivalsAmong(earlier, conflictDespitePauses)
		switch {
		case len(rivals) == 0:
			l.shares.CountRepeat(compare(arrivals[i-1], a).excuse)
		case len(rivals) < a.copies:
			l.shares.CountRepeat(losses.PublishedAgain)
		case q.Link.mayRepeat(m, arrivals[0].at, a.at):
			l.shares.CountRepeat(q.Link.Repeats)
		case q.Link.mayReplay(m, a.at):
			l.shares.CountRepeat(losses.ShovelRewound)
		case len(unexplained) < a.copies:
			l.shares.CountRepeat(losses.PausedClock)
		default:
			l.broken(m, "%s got %v from %s at %v, %s", a.consumer.name, m, q.Name, a.at, compare(unexplained[0], a).complaint)
			return
		}
	}
}

// rivalsAmong returns earlier deliveries that are in conflict with a, and with each other. Each needs a copy of
// the message for itself.
func (a *arrival) rivalsAmong(earlier []*arrival, conflict func(earlier, later *arrival) bool) (rivals []*arrival) {
	for _, e := range earlier {
		mayShare := func(rival *arrival) bool { return !conflict(rival, e) }
		if conflict(e, a) && !slices.ContainsFunc(rivals, mayShare) {
			rivals = append(rivals, e)
		}
	}
	return rivals
}

func conflict(earlier, later *arrival) bool { return compare(earlier, later).complaint != "" }

func conflictDespitePauses(earlier, later *arrival) bool {
	// The ack of a stale delivery counts like any other.
	ignoresAck := earlier.stored > 0 && earlier.stored < later.notBefore()
	isStale := later.mayBeStale(earlier) || (earlier.mayBeStale(later) && !ignoresAck)
	return conflict(earlier, later) && !isStale
}

// compare judges two deliveries, given in the order of their arrival. The queue may have made them in the other
// order, if the first was slow on its way.
func compare(earlier, later *arrival) verdict {
	inOrder := follows(earlier, later)
	if inOrder.complaint == "" {
		return inOrder
	}
	if overtaken := follows(later, earlier); overtaken.complaint == "" && later.notBefore() <= earlier.at {
		return overtaken
	}
	return inOrder
}

// follows judges the assumption that the queue took the message back after the first delivery, and then made
// the second.
func follows(first, second *arrival) verdict {
	v := takenBack(first, second)
	switch {
	case second.flagged, v.complaint != "":
		return v
	case second.hidesFlag():
		return verdict{excuse: losses.QoS0}
	}
	return complain("without the redelivered flag, although %s got it at %v", first.consumer.name, first.at)
}

// takenBack says why the queue had the message again before the second delivery.
func takenBack(first, second *arrival) verdict {
	switch {
	case first.stored > 0:
		return despiteStoredAck(first, second, first.stored)
	case first.requeued > 0 && first.requeued <= second.at:
		return verdict{}
	case first.outcome == held, first.settled > second.at:
		return despiteHolder(first, second)
	}
	storedBy := first.consumer.connection.storedBy(first.settled)
	if first.sharesNoConnection(second) && first.earliestLossOfAck() <= min(storedBy, second.at) {
		return verdict{excuse: losses.AckMetEnd}
	}
	return despiteStoredAck(first, second, storedBy)
}

// despiteHolder says why a consumer no longer had a message that it had not settled.
func despiteHolder(first, second *arrival) verdict {
	c := first.consumer
	hasLeft := c != second.consumer && c.left <= second.at
	hasFailed := first.sharesNoConnection(second) && min(c.earliestBreak(), c.connection.brokerEnd()) <= second.at
	switch {
	case hasLeft && c.isClosed:
		return verdict{}
	case hasLeft, hasFailed:
		return verdict{excuse: losses.ConsumerEnded}
	case first.mayBeGivenUp(second.at):
		return verdict{excuse: losses.BrokerAbsent}
	}
	return complain("although %s got it at %v, and still held it at the healthy broker %s", c.name, first.at, c.connection.broker)
}

// despiteStoredAck allows only a delivery that the queue made before the ack reached it.
func despiteStoredAck(first, second *arrival, stored time.Duration) verdict {
	name := first.consumer.name
	switch {
	case second.notBefore() <= stored && first.mayBeGivenUp(min(stored, second.at)):
		return verdict{excuse: losses.BrokerAbsent}
	case first.stored > 0:
		return complain("although %s got it at %v, and its ack was stored at %v", name, first.at, stored)
	default:
		return complain("although %s got it at %v, and no end has met its ack of %v", name, first.at, first.settled)
	}
}

// earliestLossOfAck returns the time of the first end that can lose the outcome, or forever. The end of a
// connection can't lose what the broker has read.
func (a *arrival) earliestLossOfAck() time.Duration {
	k := a.consumer.connection
	if a.outcome != taken && a.place <= k.answered.settlements {
		return k.brokerEnd()
	}
	return min(a.consumer.earliestBreak(), k.brokerEnd())
}

// sharesNoConnection must hold if the end of a connection explains the other delivery.
func (a *arrival) sharesNoConnection(other *arrival) bool {
	return a.consumer.connection != other.consumer.connection
}

// hidesFlag reports whether the protocol can't show the flag: MQTT forbids DUP with QoS 0.
func (a *arrival) hidesFlag() bool { return a.consumer.queue.MayLoseTransient && a.message.transient }

func complain(format string, args ...any) verdict {
	return verdict{complaint: fmt.Sprintf(format, args...)}
}
