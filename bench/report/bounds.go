package report

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// bound limits how far the figures of two builds may differ.
type bound struct {
	key string // a Figure.Key
	// least and most are the smallest and the largest ratio allowed. plus is the largest difference allowed, for a
	// figure that may be 0. Only one of the three is set.
	least, most, plus float64
	// optional is set for a figure that earlier builds or some machines don't report.
	optional bool
	// total is the key of the figure that includes this one, or "". NoWorse shows it, but does not judge it.
	total string
}

// tenth is how much a build may lose in rate, CPU time and allocations. On a shared machine, a round's ratio scatters by
// 10 to 20 %, so minutes can't show less. `make costs` finds smaller losses by counting.
const tenth = 0.1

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

// These scenarios have bounds of their own.
const (
	// Light names the scenario of one lightly loaded broker.
	Light = "light"
	// LightTypical names the scenario of three lightly loaded brokers.
	LightTypical = "typical-100"
	// RoundTrips names the scenario that counts the round trips between brokers.
	RoundTrips = "round-trips"
)

// lightLatencyMost is the largest ratio allowed for a latency under light load. Waking threads and single fsyncs
// dominate it, and their cost varies more than that of the work itself (docs/contributing/performance.md).
const lightLatencyMost = 1.2

// countMost is the largest ratio allowed for fsyncs, written bytes and packets. They are judged only under light
// load, where a commit ends before the next message is due. Under more load, a faster build has smaller batches,
// and so higher counts for each message.
const countMost = 1.05

// tripsPlus is the largest growth allowed in round trips. One more message on a step's way adds twice as much.
const tripsPlus = 0.25

var (
	bounds = []bound{
		{key: "rate", least: 1 - tenth},
		{key: "cpu_us", most: 1 + tenth},
		{key: "allocations", most: 1 + tenth, optional: true},
	}
	// lightBounds apply to the scenarios Light and LightTypical. Their few messages don't give a steady p99.
	lightBounds = []bound{
		{key: "rate", least: 1 - tenth},
		{key: "cpu_us", most: 1 + tenth},
		{key: "confirm_p50_ms", most: lightLatencyMost},
		{key: "end_p50_ms", most: lightLatencyMost},
		{key: "fsyncs", most: countMost, optional: true},
		// The brokers count only one fsync for each commit of their logs. The disk sees all others too.
		{key: "flushes", most: countMost, optional: true},
		{key: "written_bytes", most: countMost, optional: true},
	}
	// packetBound is added to lightBounds for a cluster.
	packetBound = bound{key: "packets", most: countMost, optional: true}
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

// IsLight reports whether the named scenario has the bounds for light load, which include the counts.
func IsLight(scenario string) bool { return scenario == Light || scenario == LightTypical }

// bounds returns the bounds that apply to the scenario.
func (c Comparison) bounds() (all []bound) {
	ours := c.Reports[0]
	switch {
	case c.Scenario == RoundTrips:
		for _, figure := range c.figures() {
			all = append(all, bound{key: figure.Key, plus: tripsPlus})
		}
	case slices.ContainsFunc(ours, func(r Report) bool { return r.Connections > 0 }):
		return idleBounds
	case IsLight(c.Scenario):
		all = slices.Clone(lightBounds)
		if slices.ContainsFunc(ours, func(r Report) bool { return r.Brokers > 1 }) {
			all = append(all, packetBound)
		}
	default:
		all = slices.Clone(bounds)
	}
	if slices.ContainsFunc(ours, func(r Report) bool { return r.RestedRSS > 0 }) {
		all = append(all, restedBound)
	}
	return all
}

// Bounds describes the bounds of NoWorse, for help texts.
func Bounds() string {
	var all []string
	for _, b := range bounds {
		all = append(all, figureOf(Figures, b.key).Name+" "+b.String())
	}
	return fmt.Sprintf("%s;\nin the scenarios %s and %s, median latencies %s,\n"+
		"and fsyncs, written bytes and packets between brokers %s;\nin the scenario %s, %s round trips for each step;\n"+
		"for idle brokers, CPU time %s, and memory without the program's pages\n(also after a load) %s",
		strings.Join(all, ", "), Light, LightTypical, lightBounds[2],
		packetBound, RoundTrips, bound{plus: tripsPlus}, idleBounds[0], restedBound)
}

func figureOf(figures []Figure, key string) Figure {
	return figures[slices.IndexFunc(figures, func(f Figure) bool { return f.Key == key })]
}

func (b bound) String() string {
	switch {
	case b.least > 0:
		return fmt.Sprintf("at least %.2f", b.least)
	case b.plus > 0:
		return fmt.Sprintf("at most %+.2f", b.plus)
	}
	return fmt.Sprintf("at most %.2f", b.most)
}

// format formats a ratio, or a difference if the bound limits that.
func (b bound) format(value float64) string {
	if b.plus > 0 {
		return fmt.Sprintf("%+.3f", value)
	}
	return fmt.Sprintf("%.3f", value)
}

// missedBy returns how far a ratio or difference is past the bound, or 0 or less if it meets the bound.
func (b bound) missedBy(value float64) float64 {
	if b.least > 0 {
		return b.least - value
	}
	return value - max(b.most, b.plus)
}

// stalledRatio stands for the ratio 0, which has no logarithm. A round in which our build has passed no message must
// count against it.
const stalledRatio = 0.001

// samples compares the figure within each round that has it for both builds. A ratio becomes its logarithm, whose
// noise is symmetric.
func (b bound) samples(f Figure, ours, theirs []Report) (samples []float64) {
	for i := range min(len(ours), len(theirs)) {
		now, before := f.Of(ours[i]), f.Of(theirs[i])
		switch {
		case b.plus > 0 && now >= 0 && before >= 0:
			samples = append(samples, now-before)
		case now > 0 && before > 0:
			samples = append(samples, math.Log(now/before))
		case b.least > 0 && now == 0 && before > 0:
			samples = append(samples, math.Log(stalledRatio))
		}
	}
	return samples
}

// fromSample converts a value on the scale of the samples to a ratio or difference. An infinite value stays as it is.
func (b bound) fromSample(value float64) float64 {
	if b.plus > 0 || math.IsInf(value, 0) {
		return value
	}
	return math.Exp(value)
}
