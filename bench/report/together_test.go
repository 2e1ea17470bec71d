package report

import (
	"errors"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// scattered returns 30 rounds in which our build takes ratio times the CPU time. The logarithm of a round's ratio
// has the standard deviation scatter.
func scattered(random *rand.Rand, scenario string, ratio, scatter float64) Comparison {
	c := Comparison{Scenario: scenario, Reports: make([][]Report, 2)}
	for range 30 {
		cpu := time.Duration(1000 * ratio * math.Exp(scatter*random.NormFloat64()))
		c.Reports[0] = append(c.Reports[0], build("new", cpu, -1, 1000)...)
		c.Reports[1] = append(c.Reports[1], build("old", 1000, -1, 1000)...)
	}
	return c
}

// A scatter of 0.15 was measured on an idle virtual machine with 2 cores, and one of 0.3 beside other work.
func TestTheScenariosTogetherShowWhatNoiseHidesInEach(t *testing.T) {
	const trials = 200
	for name, c := range map[string]struct {
		ratio, scatter float64
		mostAlone      int // trials that a single scenario fails
		least, most    int // trials that the scenarios fail together
	}{
		"a tenth more":             {1.1, 0.15, trials / 2, trials * 95 / 100, trials},
		"a copy":                   {1, 0.15, 0, 0, 0},
		"a copy on a busy machine": {1, 0.3, 0, 0, 0},
		"a build at the bound":     {1.03, 0.15, 1, 0, 4},
	} {
		random := rand.New(rand.NewPCG(1, 2))
		alone, together := 0, 0
		for range trials {
			var all []Comparison
			for _, scenario := range []string{"typical", "one-broker", "cluster", "steady"} {
				all = append(all, scattered(random, scenario, c.ratio, c.scatter))
			}
			if slices.ContainsFunc(all, func(c Comparison) bool { return c.NoWorse(io.Discard, 1) != nil }) {
				alone++
			}
			if _, err := NoWorseTogether(io.Discard, all, 1); err != nil {
				together++
			}
		}
		t.Logf("%s: %d fail alone, and %d together", name, alone, together)
		if alone > c.mostAlone || together < c.least || together > c.most {
			t.Errorf("%s: want at most %d of %d to fail alone, and %d to %d together", name, c.mostAlone, trials, c.least, c.most)
		}
	}
}

func TestOnlyScenariosWithTheSameBoundAreJudgedTogether(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	cluster, steady, light := scattered(random, "cluster", 1.08, 0), scattered(random, "steady", 1.08, 0), scattered(random, Light, 1.08, 0)

	var out strings.Builder
	failed, err := NoWorseTogether(&out, []Comparison{cluster, light, steady}, 1)
	if failed != 1 || !errors.Is(err, ErrWorse) {
		t.Fatalf("%d figures failed with the error %v, want the CPU time:\n%s", failed, err, &out)
	}
	testsupport.ExpectText(t, "the error", err.Error(), "the scenarios together: worse than before (old): broker CPU µs/msg is 1.080")
	testsupport.ExpectText(t, "the error", err.Error(), "in 60 rounds")

	out.Reset()
	if failed, err := NoWorseTogether(&out, []Comparison{cluster}, 1); failed != 0 || err != nil || out.Len() > 0 {
		t.Errorf("one scenario gave %d failures, the error %v and the output %q, want none", failed, err, &out)
	}
}
