package report

import (
	"math"
	"math/rand/v2"
	"testing"
)

// The critical values come from the published tables of Wilcoxon's signed-rank test, for one side.
func TestRankSumsAgreeWithTheTables(t *testing.T) {
	for _, c := range []struct {
		n, critical int
		risk        float64
	}{{6, 0, 0.025}, {10, 8, 0.025}, {10, 3, 0.005}, {20, 52, 0.025}, {30, 137, 0.025}, {30, 109, 0.005}} {
		var upTo float64
		chances := rankSumChances(c.n)
		for _, chance := range chances[:c.critical+1] {
			upTo += chance
		}
		if next := upTo + chances[c.critical+1]; upTo > c.risk || next <= c.risk {
			t.Errorf("%+v: the risks up to the critical sum and the next are %v and %v, want them around the table's", c, upTo, next)
		}
	}
}

func TestEachEndOfAnIntervalHasItsOwnRisk(t *testing.T) {
	// The lowest means are -4, -2.5, -1.5 and -1, and the highest are 9, 6, 5.5 and 5.
	samples := []float64{-4, -1, 1, 2, 3, 9}
	if got, want := intervalOf(samples, 1.0/64, 2.0/64), (interval{low: -4, centre: 1.5, high: 6}); got != want {
		t.Errorf("the interval is %+v, want %+v", got, want)
	}
	if got := intervalOf(samples, 1.0/65, 1.0/64); !math.IsInf(got.low, -1) || got.high != 9 {
		t.Errorf("the interval is %+v, want no lower end, and 9", got)
	}
}

func TestTheFewestRoundsFollowFromTheRisks(t *testing.T) {
	cpu := bound{most: 1.03}
	for _, c := range []struct {
		ratio  float64
		rounds int
		want   Outcome
	}{{1, RoundsToPass - 1, Undecided}, {1, RoundsToPass, Passed}, {2, RoundsToFail - 1, Undecided}, {2, RoundsToFail, Failed}} {
		samples := make([]float64, c.rounds)
		for i := range samples {
			samples[i] = math.Log(c.ratio)
		}
		if got := cpu.look(samples); got.Outcome != c.want {
			t.Errorf("%+v: the outcome is %d: %s", c, got.Outcome, got)
		}
	}
}

// machine simulates the noise of a figure. All fields are logarithms of ratios.
type machine struct {
	scatter float64 // the scale of each run's own noise, which has the heavy tails of Student's t with 3 degrees
	drift   float64 // each run is so much slower than the one before it, besides a random walk of the same size
	stall   float64 // one run in 20 is so much slower
}

var (
	quiet = machine{scatter: 0.005, drift: 0.002}
	// A round's ratio scatters by 15 % here, as on a shared virtual machine.
	shared = machine{scatter: 0.06, drift: 0.02, stall: 0.3}
	// On this machine the bound is no help: almost half of the rounds miss it.
	overloaded = machine{scatter: 0.2, drift: 0.05, stall: 1.5}
)

// fittingRounds is how many rounds a scenario of `make no-worse` gets if all are noisy.
const fittingRounds = 14

// play runs rounds (A B, B A, …) until the figure is decided, or for fittingRounds. Our build's true ratio is given.
func (m machine) play(random *rand.Rand, b bound, ratio float64) Verdict {
	var level float64
	run := func() float64 {
		level += m.drift * (1 + random.NormFloat64())
		x, y, z := random.NormFloat64(), random.NormFloat64(), random.NormFloat64()
		noise := m.scatter * random.NormFloat64() / math.Sqrt((x*x+y*y+z*z)/3)
		if random.IntN(20) == 0 {
			noise += m.stall
		}
		return level + noise
	}
	var samples []float64
	var verdict Verdict
	for len(samples) < fittingRounds && verdict.isOpen() {
		a1, b1, b2, a2 := run(), run(), run(), run()
		samples = append(samples, math.Log(ratio)+a1-b1, math.Log(ratio)+a2-b2)
		verdict = b.look(samples)
	}
	return verdict
}

// The trials are single figures. `make no-worse` has about seven that are this noisy.
func TestTheRisksOfAWholeRun(t *testing.T) {
	const trials = 1000
	cpu, rate := bound{most: 1 + tenth}, bound{least: 1 - tenth}
	type share struct{ least, most float64 }
	for name, c := range map[string]struct {
		machine        machine
		bound          bound
		ratio          float64
		passed, failed share // A likely figure counts as passed.
	}{
		"a copy on a quiet machine":          {quiet, cpu, 1, share{1, 1}, share{0, 0}},
		"a copy on a shared machine":         {shared, cpu, 1, share{0.97, 1}, share{0, 0}},
		"a copy's rate on a shared machine":  {shared, rate, 1, share{0.97, 1}, share{0, 0}},
		"a copy on an overloaded machine":    {overloaded, cpu, 1, share{0.6, 1}, share{0, 0.001}},
		"a build just at the bound":          {shared, cpu, 1.1, share{0.4, 0.6}, share{0, 0.005}},
		"an eighth more on a quiet machine":  {quiet, cpu, 1.125, share{0, 0}, share{0.7, 1}},
		"a quarter more on a shared machine": {shared, cpu, 1.25, share{0, 0.01}, share{0.3, 1}},
		"a quarter slower on a shared one":   {shared, rate, 0.75, share{0, 0.005}, share{0.5, 1}},
		"twice the fsyncs on a shared one":   {shared, bound{most: countMost}, 2, share{0, 0}, share{0.98, 1}},
		"twice as much on an overloaded one": {overloaded, cpu, 2, share{0, 0.01}, share{0.2, 1}},
	} {
		random := rand.New(rand.NewPCG(1, 2))
		counts := map[Outcome]float64{}
		for range trials {
			counts[c.machine.play(random, c.bound, c.ratio).Outcome]++
		}
		passed, failed := (counts[Passed]+counts[Likely])/trials, counts[Failed]/trials
		t.Logf("%s: %.3f pass and %.3f fail", name, passed, failed)
		if passed < c.passed.least || passed > c.passed.most || failed < c.failed.least || failed > c.failed.most {
			t.Errorf("%s: want %v to pass and %v to fail", name, c.passed, c.failed)
		}
	}
}
