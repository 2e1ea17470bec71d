package broker

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// simClockError bounds how far the model's idea of a group's clock may lag.
const simClockError = 100 * time.Millisecond

// carryDelayed transfers a delayed message from its queue's former group. The groups' clocks differ by
// up to two hours, so the check compares the due times in true time.
func (m *simModel) carryDelayed(at simPlace, op *queue.Op, content string) {
	q := m.queues[at]
	if q == nil || q.moved == nil || q.moved.came[op.Former] {
		return
	}
	q.moved.came[op.Former] = true
	from := q.moved.from
	i := slices.IndexFunc(from.delayed, func(d simDelayed) bool { return d.content == content })
	if i < 0 || !from.departed {
		m.s.fatalf("%s arrives in group %d as a delayed message, want it delayed in a group that the queue has left", content, at.group)
	}
	next := from.delayed[i]
	was := time.Duration(next.due - m.groups[q.moved.group].clock.ahead)
	next.due = op.Delay.At * int64(time.Millisecond)
	if is := time.Duration(next.due-m.groups[at.group].time) + m.s.now; is < was-simClockError {
		m.s.fatalf("%s is due at %v in group %d, want %v as in its former group", content, is, at.group, was)
	}
	m.s.counts.carriedDelayed++
	from.delayed, q.delayed = slices.Delete(from.delayed, i, i+1), append(q.delayed, next)
	slices.SortStableFunc(q.delayed, func(a, b simDelayed) int { return cmp.Compare(a.due, b.due) })
}

// crashInRelocation relocates a queue whenever all brokers run. It crashes the leader of one of the two
// groups when delayed messages have reached the new group, and are not yet removed from the former one.
func (s *simulation) crashInRelocation() {
	if s.calm {
		return
	}
	s.after(300*time.Millisecond, s.crashInRelocation)
	s.lull = 0
	if !s.populated || s.settled() != "" {
		return
	}
	s.rehome(s.brokers[s.random.IntN(len(s.brokers))].process)
	carried := s.counts.carriedDelayed
	for wait := time.Duration(0); wait < 300*time.Millisecond; wait += 5 * time.Millisecond {
		s.after(wait, func() {
			if leader := s.leader(entry.GroupID(1 + s.random.IntN(2))); leader != nil && !s.calm && s.counts.carriedDelayed > carried {
				leader.crash()
				carried = math.MaxInt
			}
		})
	}
}

// followDelayed applies the ops that stop and resume a relocated queue's delayed messages.
func (q *simQueue) followDelayed(op *queue.Op) {
	switch {
	case q == nil:
	case op.Kind == queue.DelayedArrived:
		q.awaitsDelayed = false
	case q.moved == nil && op.Number == 0, q.moved != nil && op.Number == q.moved.number:
		q.departed = true
	}
}
