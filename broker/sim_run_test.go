//go:build !race

// The simulation runs on one processor, so the race detector would only slow it down.

package broker

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/replicate"
)

func (s *simulation) report(hash uint64) {
	s.printf("seed %d: history %016x, %v, %d terms, %d entries: %+v", s.seed, hash, s.now.Round(time.Millisecond), s.counts.leaders, s.model.entries(), s.counts)
}

// scaledSeeds returns the seeds of a test that plays one seed for every n of -sim.seeds, and at least one.
func scaledSeeds(n int) (seeds []uint64) {
	if *simSeed != 0 {
		return []uint64{*simSeed}
	}
	for i := range uint64(max(1, *simSeeds/n)) {
		seeds = append(seeds, *simFirst+i)
	}
	return seeds
}

func TestSimulatedClustersKeepTheirPromises(t *testing.T) {
	first, seeds := *simFirst, *simSeeds
	if *simSeed != 0 {
		first, seeds = *simSeed, 1
	}
	if jobs := min(*simJobs, seeds); jobs > 1 {
		shareSeeds(t, first, seeds, jobs)
		return
	}
	var hash uint64
	for i := range seeds {
		seed := first + uint64(i)
		plan := drawPlan(seed)
		t.Run(fmt.Sprintf("seed %d, %s", seed, plan.name), func(t *testing.T) {
			s, h := simulate(t, seed, plan, *simSteps)
			hash = hash*31 + h
			s.report(h)
		})
	}
	t.Logf("seeds %d to %d: history %016x", first, first+uint64(seeds)-1, hash)
}

// shareSeeds splits the seeds over several processes, because each run needs a single processor to
// be deterministic.
func shareSeeds(t *testing.T, first uint64, seeds, jobs int) {
	for job := range jobs {
		from, to := seeds*job/jobs, seeds*(job+1)/jobs
		t.Run(fmt.Sprintf("seeds %d to %d", first+uint64(from), first+uint64(to)-1), func(t *testing.T) {
			t.Parallel()
			out, err := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestSimulatedClustersKeepTheirPromises$",
				"-test.v", "-test.timeout=0", fmt.Sprintf("-sim.steps=%d", *simSteps), fmt.Sprintf("-sim.linger=%v", *simLinger), fmt.Sprintf("-sim.dead=%v", *simDeadly),
				fmt.Sprintf("-sim.first=%d", first+uint64(from)), fmt.Sprintf("-sim.seeds=%d", to-from)).CombinedOutput()
			t.Logf("%s", out)
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// If a confirmed message is only on the leader's disk, it can be lost with that broker, as the table
// of quorums in docs/operating/clusters.md says. The function simulate checks that nothing else is lost.
func TestLeaderQuorumCanLoseConfirmedMessages(t *testing.T) {
	testsupport.Long(t)
	const likely = 3 // This seed is known to lose a message, so it is tried first.
	for i := range uint64(40) {
		seed := (likely + i) % 40
		plan := drawPlan(seed)
		plan.name, plan.crash, plan.quorums = "leaders killed", 2, []replicate.Quorum{replicate.QuorumLeader}
		if s, _ := simulate(t, seed, plan, 60000); s.counts.forgotten > 0 {
			t.Logf("seed %d loses %d of %d confirmed messages", seed, s.counts.forgotten, s.counts.confirmed)
			return
		}
	}
	t.Error("no seed lost a message, want at least one loss with the leader quorum")
}

// A producer repeats publishes that were confirmed before their commit, and asks for the majority. The model then
// demands each of them in its queues exactly once, whether a failover has lost the first attempt or not.
func TestSimulatedProducersKeepWeakQuorumsThroughFailovers(t *testing.T) {
	for _, seed := range scaledSeeds(10) {
		for _, weak := range []replicate.Quorum{replicate.QuorumLeader, 2} {
			t.Run(fmt.Sprintf("seed %d, quorum %d", seed, weak), func(t *testing.T) {
				plan := drawWeakProducers(seed, weak)
				s, hash := simulate(t, seed, plan, 30000)
				s.report(hash)
				if s.counts.doubted == 0 || s.counts.repeated == 0 {
					t.Error("no producer has repeated a publish that was confirmed before its commit")
				}
			})
		}
	}
}

// drawWeakProducers returns the next plan in whose groups the given quorum is below the majority.
func drawWeakProducers(seed uint64, weak replicate.Quorum) simPlan {
	plan := drawPlan(seed)
	for next := seed << 10; plan.replicas != 2*int(weak)+1; next++ {
		plan = drawPlan(next)
	}
	plan.name, plan.crash, plan.producers, plan.weakProducers = "weak producers", 2, 3, true
	plan.usual, plan.quorums = fmt.Sprint(int(weak)), []replicate.Quorum{weak}
	return plan
}

func TestSameSeedGivesSameClusterHistory(t *testing.T) {
	seed := cmp.Or(*simSeed, 1)
	hash := func(seed uint64) uint64 {
		_, hash := simulate(t, seed, drawPlan(seed), 20000)
		return hash
	}
	first := mustRepeat(t, seed, func() uint64 { return hash(seed) })
	if other := hash(seed + 1); other == first {
		t.Errorf("seeds %d and %d have the same history, want different ones", seed, seed+1)
	}
}
