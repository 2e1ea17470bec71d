package replicate

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

var (
	simSeed  = flag.Uint64("sim.seed", 0, "run only this seed")
	simRuns  = flag.Int("sim.runs", 12, "number of seeds to run")
	simTrace = flag.Bool("sim.trace", false, "print what happens")
	simSteps = flag.Int("sim.steps", 8000, "number of steps in a run, per member")
)

// anyQuorum returns a plan whose proposals use every kind of quorum.
func anyQuorum(size int) plan {
	return plan{quorums: []Quorum{QuorumLeader, 2, QuorumMajority, Quorum(size/2 + 2), QuorumAll}[:min(size+1, 5)]}
}

// smallQuorum returns a plan that confirms most entries once two of five disks have them. Its
// election rounds wait for enough members to make that quorum safe.
func smallQuorum() plan { return plan{quorums: []Quorum{2, 2, QuorumMajority}, held: true, needed: 4} }

func play(t *testing.T, size, runs, steps int, p plan) {
	first, runs := uint64(1), testsupport.Size(runs, 2)
	if *simSeed != 0 {
		first, runs = *simSeed, 1
	}
	var entries, confirmed, terms, restarts, failures, discarded, installs, rounds int
	var hash uint64
	for run := range runs {
		s := newSimulation(t, first+uint64(run), size, p)
		hash = hash*31 + s.run(steps*size)
		entries += len(s.committed)
		confirmed += len(s.confirmed)
		terms += len(s.leaders)
		restarts += s.restarts
		failures += s.failures
		installs += s.installs
		rounds += s.rounds
		for _, m := range s.members {
			discarded += m.log.lost
		}
	}
	t.Logf("seeds %d to %d: history %016x; %d entries, %d confirmed, %d leaders after %d rounds, %d restarts, %d broken disks, %d entries discarded, %d checkpoints installed",
		first, first+uint64(runs)-1, hash, entries, confirmed, terms, rounds, restarts, failures, discarded, installs)
}

func TestSimulatedGroupsKeepCommittedAndConfirmedEntries(t *testing.T) {
	for _, size := range []int{1, 3, 5} {
		t.Run(fmt.Sprint(size), func(t *testing.T) { play(t, size, *simRuns, *simSteps, anyQuorum(size)) })
	}
}

func TestQuorumTwoOfFiveKeepsEntriesWithSafeguards(t *testing.T) {
	play(t, 5, *simRuns, *simSteps, smallQuorum())
}

// Small quorums need two safeguards, which the cases below turn off in turn. If one of the two is
// missing, some seed soon loses a confirmed entry. (A script in testdata shows that fences are
// necessary too.)
func TestQuorumTwoOfFiveLosesEntriesWithoutSafeguards(t *testing.T) {
	for name, spoil := range map[string]func(*plan){
		"when rounds wait only for a majority": func(p *plan) { p.impatient = true },
		"when raft's timeout starts elections": func(p *plan) { p.held = false },
	} {
		t.Run(name, func(t *testing.T) {
			p := smallQuorum()
			spoil(&p)
			for seed := uint64(1); seed <= 200; seed++ {
				s := newSimulation(t, seed, 5, p)
				s.run(4000 * 5)
				if lost := s.lost(); len(lost) > 0 {
					t.Logf("seed %d: %d of %d confirmed entries are lost", seed, len(lost), len(s.confirmed))
					return
				}
			}
			t.Error("none of 200 seeds lost a confirmed entry, want a loss without the safeguard")
		})
	}
}

func TestTheSameSeedGivesTheSameHistory(t *testing.T) {
	for _, size := range []int{1, 3} {
		seed := rand.Uint64()
		first := newSimulation(t, seed, size, anyQuorum(size)).run(5000)
		if again := newSimulation(t, seed, size, anyQuorum(size)).run(5000); again != first {
			t.Errorf("seed %d, %d members: histories %016x and %016x, want them equal", seed, size, first, again)
		}
		if other := newSimulation(t, seed+1, size, anyQuorum(size)).run(5000); other == first {
			t.Errorf("seeds %d and %d, %d members: the histories are equal, want them to differ", seed, seed+1, size)
		}
	}
}
