package report

import (
	_ "embed"
	"fmt"
	"html/template"
	"io"
	"slices"
	"strings"
	"time"
)

//go:embed page.html
var pageText string

// WriteHTML writes a self-contained page with inline SVG charts.
func (d Document) WriteHTML(w io.Writer) error {
	if len(d.Comparisons) == 1 && len(d.Comparisons[0].Reports) == 1 {
		return d.view("Benchmark of " + d.Comparisons[0].broker(0)).write(w)
	}
	return d.view("MirrorMQ beside other brokers").write(w)
}

func (d Document) view(title string) pageView {
	view := pageView{Document: d, Title: title, Date: d.When.Format(time.RFC1123), CommandLine: strings.Join(d.Command, " ")}
	for _, c := range d.Comparisons {
		view.Scenarios = append(view.Scenarios, viewOf(c))
		for i := len(view.Colors); i < len(c.Reports); i++ {
			view.Colors = append(view.Colors, i%10)
		}
	}
	return view
}

type pageView struct {
	Document
	Title, Date, CommandLine string
	// Summary may be nil.
	Summary *summary
	// Colors holds each broker's index into the palette of ten colors.
	Colors    []int
	Scenarios []scenarioView
}

// summary stands above the scenarios. The first row of its table is the head.
type summary struct {
	Picture template.URL
	Table   [][]string
	Notes   []string
}

func (v pageView) write(w io.Writer) error {
	page, err := template.New("page").Parse(pageText)
	if err != nil {
		return err
	}
	return page.Execute(w, v)
}

type scenarioView struct {
	Name, What string
	Brokers    []string
	// Setups says for each broker what was measured.
	Setups   []string
	Rounds   int
	Bars     []bars
	Charts   []chart
	Rows     []row
	Problems []string
}

// row is the table row of one measured figure. Its cells are in the order of the brokers.
type row struct {
	Name  string
	Cells []cell
}

type cell struct{ Value, Ratio string }

// barFigures lists the figures that get a bar chart. The others appear only in the table.
var barFigures = []string{"rate", "cpu_us", "confirm_p50_ms", "confirm_p99_ms", "peak_mib", "confirm_gap_ms", "delivery_gap_ms",
	"idle_cpu_percent", "connected_cpu_percent", "idle_mib", "connected_mib", "rested_mib"}

func viewOf(c Comparison) scenarioView {
	v := scenarioView{Name: c.Scenario, What: c.What}
	for i, reports := range c.Reports {
		v.Brokers = append(v.Brokers, c.broker(i))
		v.Rounds = max(v.Rounds, len(reports))
		if len(reports) > 0 {
			v.Setups = append(v.Setups, c.broker(i)+": "+reports[0].Describe())
		}
		for round, r := range reports {
			if r.Reconnects > 0 && r.KilledAt == 0 {
				v.Problems = append(v.Problems, fmt.Sprintf("%s, round %d: %s", c.broker(i), round+1, r.pauseText()))
			}
			for _, problem := range r.Problems {
				v.Problems = append(v.Problems, fmt.Sprintf("%s, round %d: %s", c.broker(i), round+1, problem))
			}
		}
	}
	for _, f := range c.figures() {
		if !c.knows(f) {
			continue
		}
		if slices.Contains(barFigures, f.Key) {
			v.Bars = append(v.Bars, barChart(c, f))
		}
		v.Rows = append(v.Rows, c.row(f))
	}
	for _, one := range []chart{
		percentileChart("Confirm latency by percentile", c.latencies(func(r Report) Latency { return r.Confirm })),
		percentileChart("End to end latency by percentile", c.latencies(func(r Report) Latency { return r.EndToEnd })),
		timeChart("Confirmed over time, first round", c.course(func(m Moment) float64 { return m.Confirmed }), c.kills()),
		timeChart("Consumed over time, first round", c.course(func(m Moment) float64 { return m.Consumed }), c.kills()),
	} {
		if len(one.Lines) > 0 {
			v.Charts = append(v.Charts, one)
		}
	}
	return v
}

func (c Comparison) row(f Figure) row {
	r := row{Name: f.Name}
	for i, reports := range c.Reports {
		one := cell{Value: known(f.Format, f.Median(reports))}
		if i > 0 {
			one.Ratio = f.Ratio(c.Reports[0], reports).String()
		}
		r.Cells = append(r.Cells, one)
	}
	return r
}

// latencies returns each broker's latency curve in milliseconds. Each point stands for one percentile.
// Its value is the median, over all rounds, of the latency at that percentile.
func (c Comparison) latencies(of func(Report) Latency) []series {
	var all []series
	for i, reports := range c.Reports {
		s := series{broker: i, name: c.broker(i)}
		for at, percentile := range Percentiles {
			var values []float64
			for _, r := range reports {
				if curve := of(r).Curve; at < len(curve) {
					values = append(values, microseconds(curve[at])/1000)
				}
			}
			if len(values) > 0 {
				s.points = append(s.points, point{nines(percentile), median(values)})
			}
		}
		if len(s.points) > 0 {
			all = append(all, s)
		}
	}
	return all
}

// course returns one series for each broker: a rate over time, taken from the first round.
func (c Comparison) course(of func(Moment) float64) []series {
	var all []series
	for i, reports := range c.Reports {
		if len(reports) == 0 || len(reports[0].Course) == 0 {
			continue
		}
		s := series{broker: i, name: c.broker(i)}
		for _, m := range reports[0].Course {
			s.points = append(s.points, point{m.At.Seconds(), of(m)})
		}
		all = append(all, s)
	}
	return all
}

// kills returns a chart mark for the time at which the leader was killed. That time is the same for
// all brokers.
func (c Comparison) kills() []tick {
	for _, reports := range c.Reports {
		for _, r := range reports {
			if r.KilledAt > 0 {
				return []tick{{r.KilledAt.Seconds(), "leader killed"}}
			}
		}
	}
	return nil
}
