package broker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/queue"
)

// rehome relocates a random queue.
func (s *simulation) rehome(by *simProcess) { s.relocate(by, s.queues[s.random.IntN(len(s.queues))]) }

// relocate asks for a queue to move to another group, as an operator would.
func (s *simulation) relocate(by *simProcess, q entry.QueueID) {
	to := entry.GroupID(1 + s.random.IntN(s.plan.groups))
	s.counts.rehomes++
	s.tell("%s asks to relocate queue %d to group %d", by.of.name, q, to)
	go func() {
		ctx, cancel := context.WithTimeout(by.broker.life.Context(), 3*time.Second)
		defer cancel()
		moved, err := by.broker.metadata.Relocator.RelocateQueues(ctx, []entry.QueueID{q}, to)
		s.posted.post("rehomed "+by.of.name, func() {
			s.counts.rehomed += len(moved)
			s.tell("relocation of queue %d to group %d: done %v, error %v", q, to, len(moved) > 0, err)
		})
	}()
}

// simObserver passes a broker's events to the simulated clients.
type simObserver struct {
	events
	p *simProcess
}

// OnRelocated simulates how a broker's connections react when queues are relocated.
func (e simObserver) OnRelocated(ctx context.Context, count uint64) {
	p := e.p
	if p.broker.life.Ready() { // Only simDevices starts real connections.
		p.broker.messaging.AwaitFlushed(ctx, count)
	}
	p.broker.deadLetters.AwaitRouted()
}

// isSingle reports whether a queue has a single active consumer.
func (s *simulation) isSingle(q entry.QueueID) bool {
	return s.plan.single && len(s.queues) > 1 && q == s.queues[1]
}

// simMove is the model's state for a queue that came from another group.
type simMove struct {
	fresh  bool // the state machine has not applied the adoption yet
	number uint64
	from   *simQueue
	group  entry.GroupID     // the former group
	limits []entry.MessageID // each priority level's last message id when the group adopted the queue
	came   map[entry.MessageID]bool
}

// adopt is called when a broker applies the op by which a group takes over a queue.
func (m *simModel) adopt(p *simProcess, at simPlace, op *queue.Op) {
	home := p.where(at.queue)
	if home.Group == at.group {
		home.Group = home.Former
	}
	from := m.queues[simPlace{at.queue, home.Group}]
	if m.queues[at] != nil || from == nil {
		return // The op is stale and has no effect.
	}
	m.queues[at] = &simQueue{
		last: slices.Clone(from.last), newest: from.newest, active: from.active, messages: make(map[entry.MessageID]*simMessage),
		order: maps.Clone(from.order), moved: &simMove{true, op.Number, from, home.Group, nil, make(map[entry.MessageID]bool)},
	}
	settings, _ := op.Settings()
	m.queues[at].quorum = settings.QuorumPriorities
}

// adopted updates the model with the message ids that the new group knows. It checks that the number
// of published messages is unchanged, because no client publishes during a relocation. The check skips
// the dead-letter queue: dead letters that were held back arrive at once if the relocation is cancelled.
// It also skips queues with delayed messages, which may become due meanwhile.
func (q *simQueue) adopted(s *simulation, at simPlace, info *queue.Info) {
	if !q.moved.fresh {
		return
	}
	if n := info.Published(); n != q.newest && !s.isDead(at.queue) && !q.moved.from.hadDelayed {
		s.fatalf("queue %d arrives in group %d with %d published messages, want %d as in its former group", at.queue, at.group, n, q.newest)
	}
	q.last = []entry.MessageID{info.Last}
	for _, l := range info.Lower {
		q.last = append(q.last, l.Last)
	}
	q.newest, q.moved.fresh, q.moved.limits = info.Published(), false, slices.Clone(q.last)
	q.awaitsDelayed = info.AwaitsDelayed
}

func (m *simModel) abandon(at simPlace, number uint64) {
	q := m.queues[at]
	if q == nil || q.epoch != 0 || (q.moved == nil && number != 0) || (q.moved != nil && q.moved.number != number) {
		return
	}
	if q.live+len(q.delayed) > 0 {
		m.s.fatalf("queue %d is dropped by group %d while the queue has %d messages, want none", at.queue, at.group, q.live+len(q.delayed))
	}
	delete(m.queues, at)
}

// handOver applies a step that names the epoch of a hold.
func (m *simModel) handOver(p *simProcess, at simPlace, op *queue.Op) {
	q := m.queues[at]
	isEmpty := q == nil || q.live+len(q.delayed) == 0
	isLater := q == nil || op.Number > q.epoch
	switch op.Kind {
	case queue.Seal, queue.Unseal:
		if q != nil && isLater {
			q.epoch, q.sealed = op.Number, op.Kind == queue.Seal
		}
	case queue.Vacate:
		if isEmpty && (isLater || op.Number == q.epoch) {
			delete(m.queues, at)
		}
	case queue.TakeOver:
		if !isEmpty || !isLater {
			return
		}
		delete(m.queues, at)
		m.adopt(p, at, op)
		if q = m.queues[at]; q != nil {
			q.epoch = op.Number
		}
	}
}

// isReplaced reports whether an op ends its submission, because the op belongs to a replaced hold.
func (m *simModel) isReplaced(g entry.GroupID, op *queue.Op) bool {
	q := m.queues[simPlace{op.Queue, g}]
	return op.Kind == queue.InEpoch && (q == nil || q.epoch != op.Number)
}

// comesLate reports whether a sealed queue refuses a producer's publish.
func (m *simModel) comesLate(g entry.GroupID, op *queue.Op) bool {
	for i := range op.Queues() {
		if q := m.queues[simPlace{op.QueueAt(i), g}]; q != nil && q.sealed && op.Sequence > 0 {
			return true
		}
	}
	return false
}

// carry transfers a message from its queue's former group.
func (m *simModel) carry(at simPlace, op *queue.Op, content string) {
	q, id := m.queues[at], op.Former
	if q == nil || q.moved == nil || q.moved.came[id] {
		return
	}
	q.moved.came[id] = true
	old := q.moved.from.messages[id]
	if old == nil || old.content != content {
		m.s.fatalf("%s arrives in queue %d of group %d with id %d, want the id that it had in the former group", content, at.queue, at.group, id)
	}
	m.s.counts.carried++
	old.carried = true
	next := *old
	// Keep the holds that are still valid. A paused broker's client may still settle the message after
	// another client has received it.
	next.holds = slices.DeleteFunc(slices.Clone(old.holds), func(h simHold) bool { return h.by.closed || h.by.disturbed(h.at) })
	next.at, next.carried, next.gone, next.settled = at, false, false, false
	next.time = m.groups[at.group].time
	if op.Kind == queue.EnqueueExpiring { // The message keeps its age.
		next.time -= int64(m.s.plan.ttl - op.Lifetime)
	}
	if rank := int(id >> 54); id > q.moved.limits[min(rank, len(q.moved.limits)-1)] {
		last := q.lastOf(q.rankOf(op))
		*last++
		id = *last
		q.newest++
	}
	next.id = id
	m.carryReturns(old, &next)
	q.messages[id] = &next
	q.live++
}
