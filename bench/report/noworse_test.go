package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// build returns one report for each message count. Each report describes a round of one second. The
// given CPU time and number of allocations are per message.
func build(name string, cpu time.Duration, allocations int64, messages ...int64) []Report {
	var reports []Report
	for _, n := range messages {
		r := Report{Broker: name, Measured: time.Second, Confirmed: uint64(n), Consumed: uint64(n), BrokerCPU: time.Duration(n) * cpu, Allocations: -1}
		if allocations >= 0 {
			r.Allocations = n * allocations
		}
		reports = append(reports, r)
	}
	return reports
}

// repeated returns a comparison whose rounds are repeated often enough for any verdict.
func repeated(scenario string, builds ...[]Report) Comparison {
	c := Comparison{Scenario: scenario}
	for _, reports := range builds {
		c.Reports = append(c.Reports, slices.Repeat(reports, (30+len(reports)-1)/len(reports)))
	}
	return c
}

func TestNoWorseChecksLoadBounds(t *testing.T) {
	before := build("old", 1000, 100, 1000, 1000, 1000, 1000, 1000)
	for name, c := range map[string]struct {
		now    []Report
		missed []string // fragments of the expected error; empty if the new build is no worse than the old
	}{
		"same figures":              {build("new", 1000, 100, 1000, 1000, 1000, 1000, 1000), nil},
		"better":                    {build("new", 500, 10, 2000, 2000, 2000, 2000, 2000), nil},
		"near the bounds":           {build("new", 1099, 109, 901, 901, 901, 901, 901), nil},
		"slow in two rounds":        {build("new", 1000, 100, 1000, 1000, 1000, 10, 10), nil},
		"slower":                    {build("new", 1000, 100, 890, 890, 890, 890, 890), []string{"msgs/s is 0.890", "missed by 0.010"}},
		"more CPU time":             {build("new", 1120, 100, 1000, 1000, 1000, 1000, 1000), []string{"CPU µs/msg is 1.120", "missed by 0.020"}},
		"allocates more":            {build("new", 1000, 111, 1000, 1000, 1000, 1000, 1000), []string{"allocations/msg is 1.110", "missed by 0.010"}},
		"allocations unknown":       {build("new", 1000, -1, 1000, 1000, 1000, 1000, 1000), []string{"allocations/msg was not measured"}},
		"stalls in most rounds":     {build("new", 1000, 100, 0, 0, 0, 0, 1000), []string{"msgs/s is 0.001"}},
		"all figures worse":         {build("new", 2000, 200, 500, 500, 500, 500, 500), []string{"msgs/s is 0.500", "µs/msg is 2.000", "allocations/msg is 2.000"}},
		"CPU time was not measured": {build("new", 0, 100, 1000, 1000, 1000, 1000, 1000), []string{"µs/msg was not measured"}},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			err := repeated("cluster", c.now, before).NoWorse(&out, 1)
			if (len(c.missed) == 0 && err != nil) || (len(c.missed) > 0 && !errors.Is(err, ErrWorse)) {
				t.Fatalf("NoWorse returned %v, want these bounds missed: %q\n%s", err, c.missed, out.String())
			}
			for _, want := range c.missed {
				if !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "cluster") || !strings.Contains(err.Error(), "old") {
					t.Errorf("want %q, the scenario and the build in the error, got %v", want, err)
				}
			}
			if got := strings.Count(out.String(), "\n"); got != 2+len(bounds) {
				t.Errorf("printed %d lines, want two plus one per bound:\n%s", got, out.String())
			}
		})
	}
}

func TestNoWorseComparesEachRoundWithItself(t *testing.T) {
	before := build("old", 1000, 100, 600, 800, 1000, 1200, 1400) // The machine gets faster.
	for name, c := range map[string]struct {
		now   []Report
		worse bool
	}{
		"as fast, but disturbed in the middle round": {build("new", 1000, 100, 600, 800, 850, 1200, 1400), false},
		"slower, but lucky in the middle round":      {build("new", 1000, 100, 480, 640, 1000, 960, 1120), true},
	} {
		var out strings.Builder
		err := repeated("cluster", c.now, before).NoWorse(&out, 1)
		if errors.Is(err, ErrWorse) != c.worse {
			t.Errorf("%s: NoWorse returned %v, want worse=%v\n%s", name, err, c.worse, out.String())
		}
	}
}

func TestNoWorseChecksCPUAndLatencyUnderLightLoad(t *testing.T) {
	light := func(cpu, confirm, delivery time.Duration) []Report {
		reports := build("b", cpu, 100, 500)
		reports[0].Confirm.P50, reports[0].EndToEnd.P50 = confirm*time.Microsecond, delivery*time.Microsecond
		return reports
	}
	for missed, now := range map[string][]Report{
		"":                           light(1090, 1190, 1190),
		"CPU µs/msg is 1.110":        light(1110, 1000, 1000),
		"confirm p50 ms is 1.210":    light(1000, 1210, 1000),
		"end to end p50 ms is 1.210": light(1000, 1000, 1210),
	} {
		err := repeated(Light, now, light(1000, 1000, 1000)).NoWorse(io.Discard, 1)
		if (err == nil) != (missed == "") || (err != nil && !strings.Contains(err.Error(), missed)) {
			t.Errorf("NoWorse returned %v, want %q", err, missed)
		}
	}
}

func TestNoWorseComparesOnlyWithTheGivenBuild(t *testing.T) {
	c := repeated("", build("new", 1000, 1, 500), build("null", 1, 1, 9000), build("old", 1000, 1, 500))
	if err := c.NoWorse(io.Discard, 2); err != nil {
		t.Error(err)
	}
	if err := c.NoWorse(io.Discard, 1); !errors.Is(err, ErrWorse) {
		t.Errorf("NoWorse returned %v, want ErrWorse", err)
	}
}

func TestCountsAreJudgedOnlyUnderLightLoad(t *testing.T) {
	counted := func(change func(*Report)) []Report {
		reports := build("b", 1000, 100, 500)
		r := &reports[0]
		r.Brokers, r.Confirm.P50, r.EndToEnd.P50 = 3, time.Millisecond, time.Millisecond
		r.Fsyncs, r.Flushes, r.Written, r.Packets = 1000, 1000, 1000, 1000
		change(r)
		return reports
	}
	before := counted(func(*Report) {})
	for missed, change := range map[string]func(*Report){
		"fsyncs/msg is 1.060":                  func(r *Report) { r.Fsyncs = 1060 },
		"disk flushes/msg is 2.000":            func(r *Report) { r.Flushes = 2000 },
		"written bytes/msg is 1.060":           func(r *Report) { r.Written = 1060 },
		"packets between brokers/msg is 1.060": func(r *Report) { r.Packets = 1060 },
	} {
		testsupport.ExpectText(t, "the verdict", fmt.Sprint(repeated(LightTypical, counted(change), before).NoWorse(io.Discard, 1)), missed)
		testsupport.Must(t, repeated("steady", counted(change), before).NoWorse(io.Discard, 1))
	}
	var out strings.Builder
	unknown := counted(func(r *Report) { r.Packets = 0 })
	testsupport.Must(t, repeated(LightTypical, before, unknown).NoWorse(&out, 1))
	testsupport.ExpectText(t, "the verdict", words(out.String()), "packets between brokers/msg - at most 1.05 not known")
}

func TestRoundTripsAreJudgedByTheirDifference(t *testing.T) {
	took := func(trips float64) []Report {
		return []Report{{Patterns: []Pattern{{Key: "step", Name: "a step", Rate: trips}}}}
	}
	testsupport.Must(t, repeated(RoundTrips, took(0.06), took(0.02)).NoWorse(io.Discard, 1))
	testsupport.Must(t, repeated(RoundTrips, took(1), took(2)).NoWorse(io.Discard, 1))
	for _, before := range []float64{0, 2.5} {
		err := repeated(RoundTrips, took(before+0.5), took(before)).NoWorse(io.Discard, 1)
		testsupport.ExpectText(t, "the verdict", fmt.Sprint(err), "a step is +0.500 round trips")
	}
}

func TestAPassStandsUnlessLaterRoundsFailTheFigure(t *testing.T) {
	passing := make([]float64, RoundsToPass)
	for want, later := range map[Outcome][]float64{Passed: {1, 1}, Failed: slices.Repeat([]float64{1}, 24)} {
		if got := (bound{most: 1.03}).judge(slices.Concat(passing, later)); got.Outcome != want {
			t.Errorf("the outcome is %d, want %d: %s", got.Outcome, want, got)
		}
	}
}
