package tracing

import (
	"cmp"
	"slices"

	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/model/traces"
)

// hop holds the steps of one message in one queue: its deliveries, their outcomes, and its removal. A queue numbers
// the messages that it stores. A message that enters the queue again gets a new number there, and so a new hop.
type hop struct {
	queue  string
	number uint64
	steps  []*record
}

func (h *hop) wasStored() bool { return h.steps[0].wasStored() }

// precedes orders two hops of one queue by their numbers. A hop whose message was not stored comes last.
func (h *hop) precedes(other *hop) bool {
	return h.wasStored() && (h.number < other.number || !other.wasStored())
}

// wasStored reports whether the step's queue has stored the message. A queue that turns a message away reports a
// removal with the number 0. The number alone doesn't tell, because a stream's first message has the number 0 too.
func (r *record) wasStored() bool { return r.Number != 0 || !r.isRemoval() }

// isRemoval reports whether the queue has ended the hop with this step.
func (r *record) isRemoval() bool {
	return r.Kind == traces.DeadLettered || r.Kind == traces.Discarded || r.Kind == traces.Refused || r.Kind == traces.WasMoved
}

// isDone reports whether the step acks the message, so that no removal by the queue follows. A step of the kind
// Withheld says that the broker has kept a delivery from its client. The broker has then settled the delivery
// itself: by an ack if the field Reason is empty, and otherwise by a rejection.
func (r *record) isDone() bool {
	return r.Kind == traces.Acked || (r.Kind == traces.Withheld && r.Reason == "")
}

// attempt is a delivery with its outcome, or a single step.
type attempt []*record

// isOpen reports whether the attempt is a delivery without an outcome.
func (t attempt) isOpen() bool { return len(t) == 1 && t[0].Kind == traces.Delivered }

// rank orders the attempts of a hop as a message normally goes through them: the first delivery, the redeliveries that
// were requeued or never answered, the one that was settled, and the removal by the queue. The lowest rank comes first.
func (t attempt) rank() int {
	const (
		firstDelivery = iota
		requeued
		unanswered
		settled
		removedByQueue
	)
	switch last := t[len(t)-1]; {
	case last.isRemoval():
		return removedByQueue
	// The first delivery comes first even if it was acked, because that ack may have been lost, and redeliveries
	// then follow.
	case t[0].Kind == traces.Delivered && !t[0].Redelivered:
		return firstDelivery
	case last.Kind == traces.Acked || last.Kind == traces.Rejected || last.Kind == traces.Withheld:
		return settled
	case t.isOpen():
		return unanswered
	}
	return requeued
}

// inOrder returns the hop's steps in causal order. The brokers' clocks differ, so only the times within one connection
// can be compared. Therefore inOrder:
//
//  1. pairs each delivery with the next outcome on the same connection,
//  2. pairs each requeue with the reason BrokerLost with a delivery that is still open (the queue's leader records
//     such a requeue when it loses the consumer's broker, and the step names no connection),
//  3. sorts these attempts by rank, and then by their positions in the stream that stores the trace.
func (h *hop) inOrder() []*record {
	base.SortStable(h.steps, func(a, b *record) int { return a.Time.Compare(b.Time) })
	var attempts []attempt
	for _, r := range h.steps {
		i := slices.IndexFunc(attempts, func(t attempt) bool { return t.isOpen() && t[0].Connection == r.Connection })
		if i >= 0 && r.Kind != traces.Delivered && !r.isRemoval() {
			attempts[i] = append(attempts[i], r)
		} else if r.Reason != traces.BrokerLost { // The next loop handles those.
			attempts = append(attempts, attempt{r})
		}
	}
	byRank := func(a, b attempt) int { return cmp.Or(a.rank()-b.rank(), cmp.Compare(a[0].position, b[0].position)) }
	base.Sort(attempts, byRank) // This order decides which open delivery each BrokerLost gets.
	for _, r := range h.steps {
		if r.Reason != traces.BrokerLost {
			continue
		}
		if i := slices.IndexFunc(attempts, attempt.isOpen); i >= 0 {
			attempts[i] = append(attempts[i], r)
		} else {
			attempts = append(attempts, attempt{r})
		}
	}
	base.Sort(attempts, byRank)
	for i, t := range attempts {
		if t[len(t)-1].Kind == traces.Withheld { // The client never got the delivery, so leave that step out.
			attempts[i] = t[len(t)-1:]
		}
	}
	return slices.Concat(attempts...)
}
