package report

import (
	"math"
	"slices"
	"testing"
)

func TestNiceStepChoosesRoundAxisSteps(t *testing.T) {
	for _, c := range []struct{ high, step, rounded float64 }{
		{0, 1, 1}, {1, 0.2, 1}, {9, 2, 10}, {87_000, 20_000, 100_000}, {1500, 250, 1500}, {20, 5, 20},
	} {
		step, rounded := niceStep(c.high)
		if math.Abs(step-c.step) > 1e-9 || math.Abs(rounded-c.rounded) > 1e-9 {
			t.Errorf("niceStep(%g) = %g, %g, want %g, %g", c.high, step, rounded, c.step, c.rounded)
		}
	}
}

func TestPercentileAxisSpacesNinesEvenly(t *testing.T) {
	for _, c := range []struct{ percentile, at float64 }{{0, 0}, {90, 1}, {99, 2}, {99.9, 3}} {
		if got := nines(c.percentile); math.Abs(got-c.at) > 1e-9 {
			t.Errorf("p%g is at position %g, want %g", c.percentile, got, c.at)
		}
	}
	if nines(100) <= nines(99.99) {
		t.Error("the maximum is not to the right of p99.99")
	}
}

func TestAxisMapsValuesToCoordinates(t *testing.T) {
	for _, log := range []bool{false, true} {
		a := axis{low: 1, high: 100, from: 200, to: 20, log: log}
		if a.at(1) != 200 || a.at(100) != 20 {
			t.Errorf("logarithmic = %t: the axis runs from %g to %g, want 200 to 20", log, a.at(1), a.at(100))
		}
	}
	if got := (axis{low: 1, high: 100, from: 0, to: 2, log: true}).at(10); math.Abs(got-1) > 1e-9 {
		t.Errorf("10 on a log axis from 1 to 100 is at %g, want 1", got)
	}
}

func TestThousandsSeparator(t *testing.T) {
	for value, want := range map[float64]string{0: "0", 999: "999", 1000: "1\u202f000", 1234567: "1\u202f234\u202f567"} {
		if got := thousands(value); got != want {
			t.Errorf("thousands returned %q, want %q", got, want)
		}
	}
}

// A build's name can be long, for example when it is the output of `git describe`.
func TestBarsLeaveRoomForTheLongestLabel(t *testing.T) {
	for name, least := range map[string]float64{"old": barLabel, "v0.1.0-12-g0123456789ab-dirty": 200} {
		b := barChart(Comparison{Reports: [][]Report{build("mirrormq", 1, 1, 1000), build(name, 1, 1, 500)}}, Figures[0])
		for _, one := range b.Bars {
			if one.X < least || one.Dots[0] != one.X+one.Width || one.End > barW-barValue+8 {
				t.Errorf("%s: the bar is %+v, want it between label and value, with its dot at its end", name, one)
			}
		}
	}
}

func TestAxisLabelsAreRound(t *testing.T) {
	var labels []string
	for _, tick := range timeChart("", []series{{points: []point{{0, 1}, {1.1, 1}}}}, nil).XTicks {
		labels = append(labels, tick.Label)
	}
	if want := []string{"0 s", "0.2 s", "0.4 s", "0.6 s", "0.8 s", "1 s"}; !slices.Equal(labels, want) {
		t.Errorf("the labels are %q, want %q", labels, want)
	}
}
