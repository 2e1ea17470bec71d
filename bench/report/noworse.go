package report

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// ErrWorse is wrapped in NoWorse's error when a ratio is outside its allowed range.
var ErrWorse = errors.New("worse than before")

// bound limits how far the ratio of two builds' figures may differ from 1.
type bound struct {
	key string // a Figure.Key
	// least and most are the smallest and the largest ratio allowed. Only one of them is set.
	least, most float64
	// optional is set for a figure that some builds don't report.
	optional bool
	// total is the key of the figure that includes this one, or "". NoWorse shows it, but does not judge it.
	total string
}

// allocationNoise is the tolerance for allocations per message. Most allocations happen once per log
// entry, and the number of messages in an entry depends on timing. On a quiet machine, the medians
// of two identical builds differ by 0.4 %, and the results of single rounds differ by up to 3 %.
const allocationNoise = 0.02

// These are the largest ratios allowed for idle brokers. Idle brokers wake irregularly and use little
// CPU, so their figures are noisy. The medians of two identical builds differed by 11 % in CPU time
// on a shared machine.
//
// The bounds on memory leave out the pages of the program. Those grow with every feature, their number
// depends on the page cache, and the kernel can drop them at any time.
const (
	idleCPUMost    = 1.2
	idleMemoryMost = 1.05
)

// Light names the scenario of one lightly loaded broker.
const Light = "light"

// These are the largest ratios allowed under light load. Waking threads and single fsyncs dominate
// the figures there, and their cost varies more than that of the work itself (docs/contributing/performance.md).
const (
	lightCPUMost     = 1.1
	lightLatencyMost = 1.2
)

var (
	bounds = []bound{
		{key: "rate", least: 0.97},
		{key: "cpu_us", most: 1.03},
		{key: "allocations", most: 1 + allocationNoise, optional: true},
	}
	// lightBounds apply to the scenario Light. Its few messages don't give a steady p99.
	lightBounds = []bound{
		{key: "rate", least: 0.97},
		{key: "cpu_us", most: lightCPUMost},
		{key: "confirm_p50_ms", most: lightLatencyMost},
		{key: "end_p50_ms", most: lightLatencyMost},
	}
	// idleBounds apply to scenarios without messages.
	idleBounds = []bound{
		{key: "idle_cpu_percent", most: idleCPUMost},
		{key: "connected_cpu_percent", most: idleCPUMost},
		{key: "idle_data_mib", most: idleMemoryMost, total: "idle_mib"},
		{key: "connected_data_mib", most: idleMemoryMost, total: "connected_mib"},
	}
	// restedBound is added to the other bounds if memory was measured after the load.
	restedBound = bound{key: "rested_data_mib", most: idleMemoryMost, total: "rested_mib"}
)

// bounds returns the bounds that apply to the scenario.
func (c Comparison) bounds() []bound {
	ours := c.Reports[0]
	if slices.ContainsFunc(ours, func(r Report) bool { return r.Connections > 0 }) {
		return idleBounds
	}
	loaded := bounds
	if c.Scenario == Light {
		loaded = lightBounds
	}
	if slices.ContainsFunc(ours, func(r Report) bool { return r.RestedRSS > 0 }) {
		return append(slices.Clone(loaded), restedBound)
	}
	return loaded
}

// Bounds describes the bounds of NoWorse, for help texts.
func Bounds() string {
	var all []string
	for _, b := range bounds {
		all = append(all, figureOf(b.key).Name+" "+b.String())
	}
	return fmt.Sprintf("%s;\nin the scenario %s, CPU time %s and median latencies %s;\n"+
		"for idle brokers, CPU time %s, and memory without the program's pages\n(also after a load) %s",
		strings.Join(all, ", "), Light, lightBounds[1], lightBounds[2], idleBounds[0], restedBound)
}

func figureOf(key string) Figure {
	return Figures[slices.IndexFunc(Figures, func(f Figure) bool { return f.Key == key })]
}

func (b bound) String() string {
	if b.least > 0 {
		return fmt.Sprintf("at least %.2f", b.least)
	}
	return fmt.Sprintf("at most %.2f", b.most)
}

// missedBy returns how far the ratio is past the bound, or 0 or less if the ratio meets the bound.
func (b bound) missedBy(ratio float64) float64 {
	if b.least > 0 {
		return b.least - ratio
	}
	return ratio - b.most
}

// NoWorse compares the first broker with an earlier build. The last argument is that build's index in
// c.Reports. NoWorse prints each ratio beside its bound. The error lists each missed bound, and by how
// much it was missed. If a figure was not measured, its bound counts as missed, unless the figure is
// optional.
//
// It judges the median of the rounds' ratios. A shared machine's speed drifts by far more than the
// bounds within minutes, so the two builds' own medians may come from moments that can't be compared.
func (c Comparison) NoWorse(w io.Writer, before int) error {
	var missed []string
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(table, "\n%s, no worse than %s?\n", c.Scenario, c.broker(before))
	for _, b := range c.bounds() {
		figure, verdict := figureOf(b.key), "yes"
		ratio := figure.Ratio(c.Reports[0], c.Reports[before]).Paired
		switch by := b.missedBy(ratio); {
		case ratio == 0 && b.optional:
			verdict = "not known"
		case ratio == 0:
			verdict = "NOT MEASURED"
			missed = append(missed, figure.Name+" was not measured")
		case by > 0:
			verdict = fmt.Sprintf("NO, by %.3f", by)
			missed = append(missed, fmt.Sprintf("%s is %.3f times as much, must be %s: missed by %.3f", figure.Name, ratio, b, by))
		}
		fmt.Fprintf(table, "  %s\t%s\t%s\t%s\n", figure.Name, known("%.3f", positiveOrUnknown(ratio)), b, verdict)
		if b.total != "" {
			total := figureOf(b.total)
			ratio := total.Ratio(c.Reports[0], c.Reports[before]).Paired
			fmt.Fprintf(table, "  %s\t%s\twith the program\tnot judged\n", total.Name, known("%.3f", positiveOrUnknown(ratio)))
		}
	}
	if err := table.Flush(); err != nil || len(missed) == 0 {
		return err
	}
	return fmt.Errorf("bench: %s: %w (%s): %s", c.Scenario, ErrWorse, c.broker(before), strings.Join(missed, "; "))
}
