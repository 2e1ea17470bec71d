//go:build !race

package broker

import (
	"fmt"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/queue"
	"github.com/mirrormq/mirrormq/replicate"
)

// simSeedsPerMoveRun scales -sim.seeds down.
const simSeedsPerMoveRun = 4

// moveOften plays a seed's plan with a move every few hundred milliseconds. Faults wait for the moves' steps.
func moveOften(t *testing.T, seed uint64, overlaps bool) (s *simulation, hash uint64) {
	plan := drawPlan(seed)
	plan.groups, plan.rehomes, plan.ambushes, plan.least = max(plan.groups, 2), 20, 3, 8*time.Second
	plan.overlaps = overlaps
	switch seed % 7 {
	case 2:
		plan.orderByKey()
	case 3:
		plan.retries, plan.returns = true, 3
	case 4:
		plan.consumerTimeout, plan.rejects, plan.ttl, plan.length, plan.policies = 700*time.Millisecond, 0, 0, 0, 0
	case 5, 6:
		plan.hesitates = true
	}
	inBubble(t, seed, plan, func(played *simulation) {
		played.keepMoving(400 * time.Millisecond)
		s, hash = played, played.run(*simSteps)
	})
	return s, hash
}

func TestSimulatedQueuesThatMoveAnswerAsAnyOther(t *testing.T) {
	seeds, hasMoved := scaledSeeds(simSeedsPerMoveRun), false
	for *simSeed == 0 && len(seeds) < 3 { // The faults of one seed can stop all of its moves.
		seeds = append(seeds, seeds[len(seeds)-1]+1)
	}
	for _, seed := range seeds {
		t.Run(fmt.Sprintf("seed %d, %s", seed, drawPlan(seed).name), func(t *testing.T) {
			s, hash := moveOften(t, seed, seed%3 != 0)
			s.report(hash)
			moves := s.model.moves
			t.Logf("%d moves have arrived, %d were cancelled after the freeze; faults by step: %v", moves.arrived, moves.cancelled, moves.struck)
			hasMoved = hasMoved || moves.arrived > 0
		})
	}
	if !hasMoved && *simSeed == 0 {
		t.Error("no queue has moved, want some")
	}
}

func TestSameSeedGivesSameHistoryOfMoves(t *testing.T) {
	testsupport.Long(t)
	for _, seed := range scaledSeeds(simSeedsPerMoveRun) {
		mustRepeat(t, seed, func() uint64 {
			_, hash := moveOften(t, seed, false)
			return hash
		})
	}
}

// The old group has taken the queue's state by then, and the new group doesn't have the queue yet.
func TestAPolicyThatChangesDuringTheHandoverApplies(t *testing.T) {
	testsupport.Long(t)
	plan := simPlan{
		name: "a policy, a move", brokers: 3, replicas: 3, founders: 3, queues: 2, groups: 2, rehomes: 1 << 30, policies: 1 << 30, length: 5,
		slow: 20 * time.Millisecond, checkpoint: 8 << 10, work: simWork, least: 3 * time.Second,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	for seed := range uint64(6) {
		inBubble(t, seed, plan, func(s *simulation) {
			s.applied = func(state *queue.Machine) {
				if s.populated && state.IsFrozen(s.queues[0]) {
					s.applied = nil
					s.after(time.Duration(seed)*plan.slow/2, func() { s.limitLength(s.brokers[0].process, true) })
				}
			}
			s.after(2*time.Second, func() { s.relocateTo(s.brokers[0].process, s.queues[0], 3-s.declared[s.queues[0]]) })
			s.run(0)
			if s.model.moves.arrived != 1 {
				t.Errorf("%d queues have moved, want 1", s.model.moves.arrived)
			}
		})
	}
}

// Regression: the broker resumed its session in the old group before it knew of the move's end, and that group
// cancelled its consumers.
func TestAConsumerOutlastsAPartitionDuringItsQueuesMove(t *testing.T) {
	plan := simPlan{
		name: "a partition, a move", brokers: 3, replicas: 3, founders: 3, queues: 2, groups: 2, rehomes: 1 << 30,
		slow: 2 * time.Millisecond, checkpoint: 8 << 10, work: simWork, least: 9 * time.Second, rest: 300 * time.Millisecond,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	for seed := range uint64(3) {
		inBubble(t, seed, plan, func(s *simulation) {
			s.after(2*time.Second, func() { s.isolateInMove(s.brokers[seed]) })
			s.run(0)
		})
	}
}

// isolateInMove gives a broker a consumer, moves its queue, and isolates the broker once the new group has the queue.
func (s *simulation) isolateInMove(victim *simBroker) {
	q := s.queues[0]
	victim.process.newChannel().consume(q, false)
	s.relocateTo(victim.process, q, 3-s.declared[q])
	s.applied = func(state *queue.Machine) {
		if info, _ := state.Queue(q); !info.Arriving {
			return
		}
		s.applied = nil
		s.after(3*s.plan.slow, func() {
			for _, other := range s.brokers {
				s.network.cut[[2]string{victim.name, other.name}] = other != victim
				s.network.cut[[2]string{other.name, victim.name}] = other != victim
			}
			s.network.troubled()
		})
		s.after(6*time.Second, func() { s.reconcile(s.declared[q]) })
	}
}

func TestSimulatedMovesKeepDelays(t *testing.T) {
	testsupport.Long(t)
	plan := simPlan{
		name: "delays, rehomes", brokers: 3, replicas: 3, founders: 3, queues: 3, groups: 2, rehomes: 20, crash: 20, ambushes: 2,
		slow: 20 * time.Millisecond, checkpoint: 8 << 10, keep: 1, work: simWork, least: 10 * time.Second, priorities: 2,
		usual: "majority", quorums: []replicate.Quorum{replicate.QuorumMajority},
	}
	for _, seed := range scaledSeeds(25) {
		t.Run(fmt.Sprintf("seed %d", seed), func(t *testing.T) {
			inBubble(t, seed, plan, func(s *simulation) {
				c := &simDelayer{s: s}
				s.after(0, c.publish)
				s.keepMoving(600 * time.Millisecond)
				s.run(0)
				c.finish()
				t.Logf("%d delayed messages were confirmed, and %d have moved: %+v", len(c.confirmed), s.model.moves.delayed, s.counts)
				if *simSeeds <= 10 && s.model.moves.delayed == 0 {
					t.Error("no delayed message has moved, want some")
				}
			})
		})
	}
}
