package simulation

import (
	"cmp"
	"flag"
	"fmt"
	"iter"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/stage"
	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/testsupport"
	"github.com/mirrormq/mirrormq/internal/testsupport/losses"
)

var (
	onlySeed    = flag.Uint64("sim.seed", 0, "play only this seed")
	firstSeed   = flag.Uint64("sim.first", 1, "the first of several seeds; 0 draws a new one")
	steady      = flag.Bool("sim.steady", false, "play the gate's list of seeds")
	seeds       = flag.Uint64("sim.seeds", 0, "how many seeds to play")
	playFor     = flag.Duration("sim.for", 0, "play seeds for this long, however many that are")
	stormLength = flag.Duration("sim.storm", 30*time.Second, "the virtual time with faults, in each run")
	onlyTroupes = flag.String("sim.troupes", "", "play only these kinds of clients, separated by commas")
	onlyFaults  = flag.String("sim.faults", "", "play only these kinds of faults, separated by commas, or none")
	onlyAims    = flag.String("sim.aims", "", "aim faults only at these protocols, separated by commas, or none")
	alwaysMoves = flag.Bool("sim.moves", false, "move queues all the time in every seed")
	onlyPart    = flag.Bool("sim.part", false, "play only a part of each big table")
	debugLogs   = flag.Bool("sim.debug", false, "add the brokers' debug logs to the history")
	keepHistory = flag.Bool("sim.keep", false, "save the history of every run, not only of a failed one")
)

// steadySeeds are the gate's seeds. They take about a minute, and have passed again and again. A change of
// drawPlan or drawScript changes their runs: repeat them before you rely on them.
var steadySeeds = []uint64{1, 2, 3, 4, 8, 9, 10, 11, 13, 14, 15, 49}

// longRun is the number of seeds that must reach every rare event.
const longRun = 300

// skipInPart leaves a case of a big table out of -sim.part. Keep each kind of case in that part once, and every
// case that has found a real fault.
func skipInPart(t *testing.T) {
	if *onlyPart || testing.Short() {
		t.Skip("make suite NAME=scenes plays this case")
	}
}

// The clients misbehave in this run too, but the brokers have no faults.
func TestASimulatedClusterServesAllProtocols(t *testing.T) {
	play(t, 1, plan{
		founders: 3, groups: 3, publishTimeout: 30 * time.Second, syncTime: time.Millisecond,
		gap: time.Second, storm: 3 * time.Second, troupes: troupes,
	})
}

func TestWholeBrokersKeepTheirPromises(t *testing.T) {
	testsupport.Must(t, checkNames(faults, *onlyFaults, faultName, "none"))
	testsupport.Must(t, checkNames(aims, *onlyAims, aimName, "none"))
	testsupport.Must(t, checkNames(troupes, *onlyTroupes, troupeName))
	if *onlySeed == 0 && *seeds == 0 && *playFor == 0 && !*steady {
		t.Skip("each seed takes seconds: run make suite NAME=seeds")
	}
	reached := map[stage.Event]int{}
	var shares losses.Shares
	played := uint64(0)
	for seed := range chosenSeeds(t) {
		played++
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			s := play(t, seed, drawPlan(seed))
			shares.Add(s.Ledger.Shares())
			for e, n := range s.Reached() {
				reached[e] += n
			}
		})
	}
	if !t.Failed() || played >= longRun { // Otherwise the table would only hide the failure.
		t.Logf("%d seeds have reached:\n%s", played, describeEvents(reached))
		t.Log(shares)
	}
	if played < longRun || *onlyTroupes != "" || *onlyFaults != "" || *onlyAims != "" {
		return
	}
	for _, e := range allEvents() {
		if reached[e] == 0 {
			t.Errorf("%d seeds have never reached the event %q", played, e)
		}
	}
}

// chosenSeeds yields the seeds that the flags ask for.
func chosenSeeds(t *testing.T) iter.Seq[uint64] {
	switch {
	case *onlySeed != 0:
		return slices.Values([]uint64{*onlySeed})
	case *steady:
		return slices.Values(steadySeeds)
	}
	first := cmp.Or(*firstSeed, 1+rand.Uint64N(1e9))
	t.Logf("the seeds begin with -sim.first=%d", first)
	end := time.Now().Add(*playFor)
	goesOn := func(seed uint64) bool { return seed-first < *seeds }
	if *playFor > 0 {
		goesOn = func(uint64) bool { return time.Now().Before(end) }
	}
	return func(yield func(uint64) bool) {
		for seed := first; goesOn(seed) && yield(seed); seed++ {
		}
	}
}

func play(t *testing.T, seed uint64, p plan) *run { return playScene(t, seed, p, (*run).play) }

func playScene(t *testing.T, seed uint64, p plan, scene func(*run)) *run {
	r := perform(t, seed, p, scene)
	failures := r.History.Failures()
	if len(failures) > 0 {
		t.Errorf("BROKEN PROMISE: seed %d: %s\n%s", seed, strings.Join(failures, "\n"), r.History.Excerpt())
	}
	if len(failures) > 0 || *keepHistory {
		saveHistory(t, seed, r.History)
	}
	return r
}

// perform leaves a run's failures in its history.
func perform(t *testing.T, seed uint64, p plan, scene func(*run)) (r *run) {
	// The bubbles take turns, so a second processor would only add the cost of waking it.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	var took time.Duration
	world.Run(t, seed, func(w *world.World) {
		r = newRun(w, seed, p)
		scene(r)
		took = w.Now()
	})
	t.Logf("%v; %v, %d faults, messages %+v", p, took.Round(time.Second), r.Faults(), r.Ledger.Totals())
	return r
}

func saveHistory(t *testing.T, seed uint64, h *stage.History) {
	file, err := os.CreateTemp("", fmt.Sprintf("mirrormq-seed-%d-*.txt", seed))
	testsupport.Must(t, err)
	_, err = file.WriteString(h.String())
	testsupport.Must(t, err)
	testsupport.Must(t, file.Close())
	t.Logf("the whole history is in %s", file.Name())
}
