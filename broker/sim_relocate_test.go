package broker

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
	"github.com/mirrormq/mirrormq/internal/model/topology"
	"github.com/mirrormq/mirrormq/queue"
)

// rehome relocates a random queue.
func (s *simulation) rehome(by *simProcess) { s.relocate(by, s.queues[s.random.IntN(len(s.queues))]) }

// relocate asks for a queue to move to another group, as an operator would.
func (s *simulation) relocate(by *simProcess, q entry.QueueID) {
	s.relocateTo(by, q, entry.GroupID(1+s.random.IntN(s.plan.groups)))
}

func (s *simulation) relocateTo(by *simProcess, q entry.QueueID, to entry.GroupID) {
	var isBusy bool
	by.broker.metadata.View(func(state *topology.State) { isBusy = len(state.Registry().Relocating()) > 0 })
	if (isBusy || s.moving > 0) && !s.plan.overlaps {
		return
	}
	s.moving++
	s.counts.rehomes++
	// The end of a broker wakes its requests in a random order, so each posts under a name of its own.
	request := fmt.Sprint("move ", s.counts.rehomes)
	s.tell("%s asks to relocate queue %d to group %d", by.of.name, q, to)
	go func() {
		ctx, cancel := context.WithTimeout(by.broker.life.Context(), 3*time.Second)
		defer cancel()
		moved, err := by.broker.metadata.Relocator.RelocateQueues(ctx, []entry.QueueID{q}, to)
		s.posted.post(request, func() {
			s.moving--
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

// OnRelocated waits only for the dead letters, because these brokers have no connections.
func (e simObserver) OnRelocated(context.Context, uint64) { e.p.broker.deadLetters.AwaitRouted() }

// keepMoving asks for a move at random intervals of up to d, until the faults end.
func (s *simulation) keepMoving(d time.Duration) {
	if s.calm {
		return
	}
	s.after(s.between(0, d), func() { s.keepMoving(d) })
	p := s.brokers[s.random.IntN(len(s.brokers))].process
	if s.populated && p != nil && p.ready && !p.paused && !p.stopping {
		s.rehome(p)
	}
	if s.populated && s.chance(4) {
		s.reconcile(entry.GroupID(1 + s.random.IntN(s.plan.groups)))
	}
}

// reconcile lets a group's leader remove what moves have left. A broker does that only once a minute, and only at the
// second sight. But it may then be slow, so the removal must be safe at any step of a move.
func (s *simulation) reconcile(g entry.GroupID) {
	leader := s.leader(g)
	if leader == nil || !leader.process.ready || leader.process.paused {
		return
	}
	b, group := leader.process.broker, leader.process.groups[g]
	go func() { _, _ = b.metadata.Reconciler.Reconcile(b.life.Context(), group, nil) }() // A later call tries again.
}

// dropRemnants reconciles a group that has a frozen queue or copied contents, and describes them. It returns "" if
// there are none.
func (s *simulation) dropRemnants() string {
	moves := &s.model.moves
	for g := range s.groups() {
		for _, q := range s.queues {
			at := simPlace{q, g}
			if stay := moves.stays[at]; moves.copies[at] != 0 || (stay != nil && stay.frozen) {
				s.reconcile(g)
				return fmt.Sprintf("group %d has queue %d as %+v, and copies of epoch %d", g, q, stay, moves.copies[at])
			}
		}
	}
	return ""
}

// A step of a move takes milliseconds, so a fault at a random time rarely meets it. tookStep therefore plays one of
// the plan's faults right after a group has committed a step, if the plan's odds allow.
func (s *simulation) tookStep(by *simProcess, g entry.GroupID, step queue.Kind) {
	if s.calm || !s.chance(s.plan.ambushes) {
		return
	}
	victim := by.of
	if s.chance(2) {
		victim = s.brokers[s.random.IntN(len(s.brokers))]
	}
	s.after(s.between(0, 6*s.plan.slow), func() {
		if !s.calm && s.strike(victim, g) {
			s.model.moves.struck[step]++
		}
	})
}

// strike plays a sudden fault of the plan at a broker, and reports whether it did.
func (s *simulation) strike(b *simBroker, g entry.GroupID) bool {
	p := b.process
	if p == nil || p.paused || p.stopping {
		return false
	}
	switch kind := s.random.IntN(4); {
	case kind == 0 && s.plan.crash > 0:
		b.crash()
	case kind == 1 && s.plan.pause > 0:
		p.pause(s.between(20*time.Millisecond, s.between(100*time.Millisecond, 8*time.Second)))
	case kind == 2 && s.plan.cut > 0:
		s.network.trouble(b)
	case kind == 3 && s.plan.transfer > 0 && p.groups[g] != nil:
		return p.transfer(g)
	default:
		return false
	}
	return true
}
