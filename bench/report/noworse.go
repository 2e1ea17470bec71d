package report

import (
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"text/tabwriter"
)

// ErrWorse is wrapped in NoWorse's error when a figure is outside its allowed range.
var ErrWorse = errors.New("worse than before")

// These are the risks that one look at a figure's interval passes or fails it wrongly. They differ, because a build
// fails if any of about 20 figures fails at any of several looks, but passes only if all figures pass. The tests
// simulate the risks of a whole run.
const (
	passRisk = 1.0 / 64
	failRisk = 1.0 / 1024
)

// These are the fewest rounds in which a figure can pass and fail. They follow from the risks: n rounds fall on
// the same side of a bound by chance in one of 2ⁿ runs.
const (
	RoundsToPass = 6
	RoundsToFail = 10
)

// Outcome says how a figure compares with its bound.
type Outcome int

const (
	// Undecided means that the figure's interval includes its bound, and that its estimate misses the bound, or has
	// fewer than RoundsToPass rounds.
	Undecided Outcome = iota
	// Likely means that the interval includes the bound, but the estimate meets it. That is enough once the rounds end.
	Likely
	// Passed means that the whole interval meets the bound.
	Passed
	// Failed means that the whole interval misses the bound.
	Failed
	// NotKnown is for an optional figure that the earlier build or the machine doesn't report.
	NotKnown
	// NotMeasured is for any other figure that is missing. It fails the build.
	NotMeasured
)

// Verdict is the judgement of one figure.
type Verdict struct {
	// Name is the figure's label.
	Name    string
	Outcome Outcome

	bound    bound
	interval interval // of the ratio or the difference
	rounds   int      // the number of rounds behind the interval
}

// fails reports whether the verdict fails the build.
func (v Verdict) fails() bool { return v.Outcome == Failed || v.Outcome == NotMeasured }

func (v Verdict) isOpen() bool { return v.Outcome == Undecided || v.Outcome == Likely }

// Verdicts compares the first broker with an earlier build, whose index in c.Reports is the argument.
//
// It compares the builds within each round. A shared machine's speed drifts by far more than the
// bounds within minutes, so the two builds' own medians may come from moments that can't be compared.
func (c Comparison) Verdicts(before int) (verdicts []Verdict) {
	figures := c.figures()
	for _, b := range c.bounds() {
		figure := figureOf(figures, b.key)
		// If the earlier build reports a figure in every round, the machine knows it, and our build must report it too.
		b.optional = b.optional && slices.ContainsFunc(c.Reports[before], func(r Report) bool { return figure.Of(r) <= 0 })
		verdict := b.judge(b.samples(figure, c.Reports[0], c.Reports[before]))
		verdict.Name = figure.Name
		verdicts = append(verdicts, verdict)
	}
	return verdicts
}

// Open names the figures for which more rounds are needed. It returns none once the build has failed.
func (c Comparison) Open(before int) (names []string) {
	verdicts := c.Verdicts(before)
	if slices.ContainsFunc(verdicts, Verdict.fails) {
		return nil
	}
	for _, v := range verdicts {
		if v.isOpen() {
			names = append(names, v.Name)
		}
	}
	return names
}

// judge returns the verdict of the latest look that decides. So a figure that has passed stays passed while
// others need more rounds, unless those rounds fail it. A look follows every second round, when each build has been
// the first equally often.
func (b bound) judge(samples []float64) Verdict {
	switch {
	case len(samples) == 0 && b.optional:
		return Verdict{Outcome: NotKnown, bound: b}
	case len(samples) == 0:
		return Verdict{Outcome: NotMeasured, bound: b}
	}
	even := len(samples) - len(samples)%2
	for rounds := even; rounds >= RoundsToPass; rounds -= 2 {
		if verdict := b.look(samples[:rounds]); !verdict.isOpen() {
			return verdict
		}
	}
	return b.look(samples[:max(even, 1)])
}

// look judges the interval of the samples.
func (b bound) look(samples []float64) Verdict {
	lowRisk, highRisk := failRisk, passRisk
	if b.least > 0 {
		lowRisk, highRisk = passRisk, failRisk
	}
	raw := intervalOf(samples, lowRisk, highRisk)
	v := Verdict{bound: b, rounds: len(samples)}
	v.interval = interval{low: b.fromSample(raw.low), centre: b.fromSample(raw.centre), high: b.fromSample(raw.high)}
	lowMisses, highMisses := b.missedBy(v.interval.low) > 0, b.missedBy(v.interval.high) > 0
	switch {
	case lowMisses && highMisses:
		v.Outcome = Failed
	case !lowMisses && !highMisses:
		v.Outcome = Passed
	case v.rounds >= RoundsToPass && v.missedBy() <= 0:
		v.Outcome = Likely
	}
	return v
}

// String names the figure, its value, its interval and its bound.
func (v Verdict) String() string {
	if v.rounds == 0 {
		return v.Name + " was not measured"
	}
	unit := "times as much"
	if v.bound.plus > 0 {
		unit = "round trips"
	}
	return fmt.Sprintf("%s is %s %s (%s), must be %s", v.Name, v.bound.format(v.interval.centre), unit, v.spread(), v.bound)
}

// spread describes the interval.
func (v Verdict) spread() string {
	end := func(value float64) string {
		if math.IsInf(value, 0) {
			return "?"
		}
		return v.bound.format(value)
	}
	return fmt.Sprintf("%s to %s in %d rounds", end(v.interval.low), end(v.interval.high), v.rounds)
}

func (v Verdict) missedBy() float64 { return v.bound.missedBy(v.interval.centre) }

// row returns the verdict's cells in the table of NoWorse.
func (v Verdict) row() []string {
	value, answer := v.bound.format(v.interval.centre), "undecided"
	switch v.Outcome {
	case NotKnown:
		return []string{v.Name, "-", v.bound.String(), "not known", ""}
	case NotMeasured:
		return []string{v.Name, "-", v.bound.String(), "NOT MEASURED", ""}
	case Passed:
		answer = "yes"
	case Likely:
		answer = "likely"
	case Failed:
		answer = fmt.Sprintf("NO, by %.3f", v.missedBy())
	}
	return []string{v.Name, value, v.bound.String(), answer, v.spread()}
}

// NoWorse prints c.Verdicts(before) as a table. The error lists each missed bound, and by how much it was missed.
// An undecided figure is no error.
func (c Comparison) NoWorse(w io.Writer, before int) error {
	var missed []string
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n%s, no worse than %s?\n", c.Scenario, c.broker(before))
	for _, v := range c.Verdicts(before) {
		switch v.Outcome {
		case NotMeasured:
			missed = append(missed, v.String())
		case Failed:
			missed = append(missed, fmt.Sprintf("%s: missed by %.3f", v, v.missedBy()))
		}
		fmt.Fprintf(table, "  %s\n", strings.Join(v.row(), "\t"))
		if v.bound.total != "" {
			total := figureOf(Figures, v.bound.total)
			ratio := total.Ratio(c.Reports[0], c.Reports[before]).Paired
			fmt.Fprintf(table, "  %s\t%s\twith the program\tnot judged\t\n", total.Name, known("%.3f", positiveOrUnknown(ratio)))
		}
	}
	if err := table.Flush(); err != nil || len(missed) == 0 {
		return err
	}
	return fmt.Errorf("bench: %s: %w (%s): %s", c.Scenario, ErrWorse, c.broker(before), strings.Join(missed, "; "))
}
