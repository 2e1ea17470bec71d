package report

import (
	"fmt"
	"io"
	"slices"
	"text/tabwriter"
)

// Comparison holds a scenario's reports, indexed by broker and then by round. The first broker is
// compared with each of the others.
type Comparison struct {
	Scenario string
	What     string // describes the scenario
	// Names labels the columns, if their reports are all of one broker.
	Names   []string `json:",omitempty"`
	Reports [][]Report
}

// Figure is one number of a report.
type Figure struct {
	// Name is the label, including the unit. Key is the machine-readable name.
	Name, Key string
	// Of extracts the number from a report. It returns a negative value if the number is unknown or
	// does not apply to the scenario.
	Of func(Report) float64
	// Format is the fmt format of the number.
	Format string
}

// Figures lists the rows of a comparison.
var Figures = []Figure{
	{"msgs/s", "rate", sentRate, "%.0f"},
	{"confirmed/s", "confirmed_rate", func(r Report) float64 { return concurrentRate(r, r.Confirmed) }, "%.0f"},
	{"consumed/s", "consumed_rate", func(r Report) float64 { return concurrentRate(r, r.Consumed) }, "%.0f"},
	{"fill msgs/s", "fill_rate", func(r Report) float64 { return positiveOrUnknown(r.FillRate()) }, "%.0f"},
	{"flood msgs/s", "flood_rate", func(r Report) float64 { return positiveOrUnknown(r.FloodRate) }, "%.0f"},
	{"broker CPU µs/msg", "cpu_us", func(r Report) float64 { return positiveOrUnknown(microseconds(r.CPUPerMessage())) }, "%.1f"},
	{"thread switches/msg", "switches", Report.switchesPerMessage, "%.2f"},
	{"broker CPU, cores", "cores", func(r Report) float64 { return positiveOrUnknown(r.BrokerCPU.Seconds() / r.Measured.Seconds()) }, "%.2f"},
	{"confirm p50 ms", "confirm_p50_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.Confirm.P50) / 1000) }, "%.2f"},
	{"confirm p99 ms", "confirm_p99_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.Confirm.P99) / 1000) }, "%.2f"},
	{"confirm max ms", "confirm_max_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.Confirm.Max) / 1000) }, "%.2f"},
	{"end to end p50 ms", "end_p50_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.EndToEnd.P50) / 1000) }, "%.2f"},
	{"end to end p99 ms", "end_p99_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.EndToEnd.P99) / 1000) }, "%.2f"},
	{"no confirm for ms", "confirm_gap_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.ConfirmGap) / 1000) }, "%.0f"},
	{"no delivery for ms", "delivery_gap_ms", func(r Report) float64 { return positiveOrUnknown(microseconds(r.DeliveryGap) / 1000) }, "%.0f"},
	{"% of a core, no client", "idle_cpu_percent", func(r Report) float64 { return r.Alone.Percent() }, "%.2f"},
	{"% of a core, idle clients", "connected_cpu_percent", func(r Report) float64 { return r.Connected.Percent() }, "%.2f"},
	{"switches/s, no client", "idle_switches", func(r Report) float64 { return r.Alone.switchRate() }, "%.0f"},
	{"memory MiB, no client", "idle_mib", func(r Report) float64 { return r.Alone.MiB() }, "%.0f"},
	{"memory MiB, idle clients", "connected_mib", func(r Report) float64 { return r.Connected.MiB() }, "%.0f"},
	{"data MiB, no client", "idle_data_mib", func(r Report) float64 { return mebibytes(r.Alone.Anonymous) }, "%.1f"},
	{"data MiB, idle clients", "connected_data_mib", func(r Report) float64 { return mebibytes(r.Connected.Anonymous) }, "%.1f"},
	{"memory MiB, peak", "peak_mib", func(r Report) float64 { return mebibytes(r.PeakRSS) }, "%.0f"},
	{"memory MiB, after load", "rested_mib", func(r Report) float64 { return mebibytes(r.RestedRSS) }, "%.0f"},
	{"data MiB, after load", "rested_data_mib", func(r Report) float64 { return mebibytes(r.RestedAnonymous) }, "%.1f"},
	{"allocations/msg", "allocations", Report.allocationsPerMessage, "%.2f"},
	{"written bytes/msg", "written_bytes", Report.writtenPerMessage, "%.0f"},
	{"fsyncs/msg", "fsyncs", Report.fsyncsPerMessage, "%.4f"},
	{"disk flushes/msg", "flushes", func(r Report) float64 { return positiveOrUnknown(eachMessage(r.Flushes, r.through())) }, "%.2f"},
	{"packets between brokers/msg", "packets", func(r Report) float64 { return positiveOrUnknown(eachMessage(r.Packets, r.through())) }, "%.2f"},
	{"client CPU µs/msg", "load_cpu_us", func(r Report) float64 { return positiveOrUnknown(microseconds(perMessage(r.LoadCPU, r.through()))) }, "%.1f"},
}

// sentRate returns Report.Rate, or -1 for an idle scenario.
func sentRate(r Report) float64 {
	if r.Connections > 0 {
		return -1
	}
	return r.Rate()
}

// concurrentRate converts a message count to a rate. It returns -1 unless publishing and consuming ran
// at the same time.
func concurrentRate(r Report, messages uint64) float64 {
	if r.Drained > 0 || r.Measured <= 0 {
		return -1
	}
	return positiveOrUnknown(float64(messages) / r.Measured.Seconds())
}

// positiveOrUnknown maps 0 to -1 (unknown). It is for values that are always positive when measured.
func positiveOrUnknown(value float64) float64 {
	if value > 0 {
		return value
	}
	return -1
}

// Median returns the figure's median over the rounds in which it is known, or a negative number if
// there are none.
func (f Figure) Median(reports []Report) float64 { return median(f.values(reports)) }

func (f Figure) values(reports []Report) []float64 {
	var values []float64
	for _, r := range reports {
		if value := f.Of(r); value >= 0 {
			values = append(values, value)
		}
	}
	return values
}

// Ratio is one broker's figure divided by another's.
type Ratio struct {
	// Median is the ratio of the medians. Low and High are the extremes of the per-round ratios, and
	// Paired is their median. All fields are 0 if either broker's figure is unknown.
	Median, Low, High, Paired float64
}

// Ratio divides the figure in ours by the figure in theirs, for the medians and for each round.
func (f Figure) Ratio(ours, theirs []Report) Ratio {
	mine, other := f.Median(ours), f.Median(theirs)
	if mine < 0 || other <= 0 {
		return Ratio{}
	}
	ratio := Ratio{Median: mine / other}
	var rounds []float64
	for i := range min(len(ours), len(theirs)) {
		if a, b := f.Of(ours[i]), f.Of(theirs[i]); a >= 0 && b > 0 {
			rounds = append(rounds, a/b)
		}
	}
	if len(rounds) > 0 {
		ratio.Low, ratio.High, ratio.Paired = slices.Min(rounds), slices.Max(rounds), median(rounds)
	}
	return ratio
}

func (r Ratio) String() string {
	if r.Median == 0 {
		return "-"
	}
	return fmt.Sprintf("%.2f (%.2f–%.2f)", r.Median, r.Low, r.High)
}

// Write prints each figure's median for each broker. It also prints the ratio of the first broker
// to each other broker, and that ratio's range over the rounds.
func (c Comparison) Write(w io.Writer) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprintf(table, "%s\t", c.Scenario)
	for i, reports := range c.Reports {
		fmt.Fprintf(table, "%s\t", c.broker(i))
		if i > 0 && len(reports) > 0 {
			fmt.Fprint(table, "ratio\t")
		}
	}
	fmt.Fprintln(table)
	for _, figure := range c.figures() {
		if !c.knows(figure) {
			continue
		}
		fmt.Fprintf(table, "%s\t", figure.Name)
		for i, reports := range c.Reports {
			fmt.Fprintf(table, "%s\t", known(figure.Format, figure.Median(reports)))
			if i > 0 && len(reports) > 0 {
				fmt.Fprintf(table, "%s\t", figure.Ratio(c.Reports[0], reports))
			}
		}
		fmt.Fprintln(table)
	}
	return table.Flush()
}

// broker returns the name of the i-th broker.
func (c Comparison) broker(i int) string {
	if i < len(c.Names) {
		return c.Names[i]
	}
	if len(c.Reports[i]) == 0 {
		return "-"
	}
	return c.Reports[i][0].Broker
}

// knows reports whether the figure is known for any broker.
func (c Comparison) knows(f Figure) bool {
	return slices.ContainsFunc(c.Reports, func(reports []Report) bool { return f.Median(reports) >= 0 })
}

func median(values []float64) float64 {
	if len(values) == 0 {
		return -1
	}
	slices.Sort(values)
	middle := len(values) / 2
	if len(values)%2 == 0 {
		return (values[middle-1] + values[middle]) / 2
	}
	return values[middle]
}
