package bench

import (
	"context"
	"fmt"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/base"
	"github.com/mirrormq/mirrormq/internal/host/launch"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// playInVirtualTime returns the number of rounds of each scenario. No number of rounds decides a scenario named "noisy".
func playInVirtualTime(ctx context.Context, limit, round time.Duration, names ...string) (rounds []int, err error) {
	peers := []Peer{mirrorMQ(launch.MirrorMQ{Label: "new"}), mirrorMQ(launch.MirrorMQ{Label: "old"})}
	using := func(cpu time.Duration) report.Report {
		return report.Report{Measured: time.Second, Confirmed: 100, BrokerCPU: cpu}
	}
	compare := func(ctx context.Context, s Named, share timeLimit) (report.Comparison, error) {
		c := report.Comparison{Scenario: s.Name, Reports: make([][]report.Report, 2)}
		needs := roundLimits{6, 30}.needs(peers, share, io.Discard)
		for done := 0; needs(c, done); done++ {
			if err := base.Sleep(ctx, round); err != nil {
				return c, err
			}
			cpu := time.Second
			if s.Name == "noisy" {
				cpu = []time.Duration{800, 1250, 2000, 500}[done%4] * time.Millisecond
			}
			c.Reports[0] = append(c.Reports[0], using(cpu))
			c.Reports[1] = append(c.Reports[1], using(time.Second))
		}
		return c, nil
	}
	var scenarios []Named
	for _, name := range names {
		scenarios = append(scenarios, Named{Scenario: Scenario{Name: name}})
	}
	all, err := playScenarios(ctx, limit, scenarios, compare)
	for _, c := range all {
		rounds = append(rounds, len(c.Reports[0]))
	}
	return rounds, err
}

func TestTheScenariosShareTheTimeLimit(t *testing.T) {
	for name, c := range map[string]struct {
		limit     time.Duration
		scenarios []string
		want      []int
	}{
		"no limit":                {0, []string{"noisy", "quiet"}, []int{30, 6}},
		"all are noisy":           {12 * time.Minute, []string{"noisy", "noisy", "noisy", "noisy"}, []int{14, 14, 14, 16}},
		"a quiet one leaves time": {6 * time.Minute, []string{"quiet", "noisy"}, []int{6, 22}},
	} {
		synctest.Test(t, func(t *testing.T) {
			rounds, err := playInVirtualTime(t.Context(), c.limit, 12*time.Second, c.scenarios...)
			if err != nil || !slices.Equal(rounds, c.want) {
				t.Errorf("%s: got %v rounds and the error %v, want %v", name, rounds, err, c.want)
			}
		})
	}
}

func TestTheTimeLimitEndsARoundThatHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		_, err := playInVirtualTime(t.Context(), 12*time.Minute, time.Hour, "quiet", "quiet")
		testsupport.ExpectText(t, "the error", fmt.Sprint(err), "the --time-limit of 12m0s is over")
		if took := time.Since(began); took != 12*time.Minute {
			t.Errorf("the run took %v, want 12m", took)
		}
	})
}
