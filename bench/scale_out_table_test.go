package bench

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// scaleCounter selects one broker's counter from a sample.
type scaleCounter func(s scaleSample, broker int) float64

func percentOfCore(s scaleSample, i int) float64 { return 100 * s.usage[i].CPU.Seconds() }

// scaleCosts lists the costs of a message.
var scaleCosts = []struct {
	name     string
	decimals int
	ends     float64 // the number of brokers that count each unit
	counter  scaleCounter
}{
	{"CPU µs", 1, 1, func(s scaleSample, i int) float64 { return float64(s.usage[i].CPU.Microseconds()) }},
	{"packets between brokers", 3, 2, func(s scaleSample, i int) float64 { return float64(s.traffic[i].Packets) }},
	{"bytes between brokers", 0, 2, func(s scaleSample, i int) float64 { return float64(s.traffic[i].Bytes) }},
	{"bytes to disk", 0, 1, func(s scaleSample, i int) float64 { return float64(s.usage[i].Written) }},
}

// perSecond returns how fast each broker's counter has grown.
func (r *scaleRun) perSecond(counter scaleCounter) []float64 {
	before, after := r.samples[0], r.samples[1]
	rates := make([]float64, r.brokers)
	for i := range rates {
		rates[i] = (counter(after, i) - counter(before, i)) / after.at.Sub(before.at).Seconds()
	}
	return rates
}

// scaleTables formats the rates and the costs.
func scaleTables(runs []*scaleRun) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	writeScaleRates(w, runs)
	fmt.Fprintln(w, "\nfor each message: all brokers / the busiest broker")
	writeScaleCosts(w, runs)
	w.Flush()
	return text.String()
}

func writeScaleRates(w io.Writer, runs []*scaleRun) {
	fmt.Fprintln(w, "\tbrokers\tmessages/s\t÷ first size\tmirrormq ÷ this\tdelivered ÷ confirmed\t% of a core: least / most\t")
	ours := make(map[int]float64)     // by size
	first := make(map[string]float64) // by peer
	for _, r := range runs {
		name := r.peer.Name()
		if name == "mirrormq" {
			ours[r.brokers] = r.rate
		}
		if first[name] == 0 {
			first[name] = r.rate
		}
		busy := r.perSecond(percentOfCore)
		fmt.Fprintf(w, "%s\t%d\t%.0f\t%.2f\t%.2f\t%.2f\t%.1f / %.1f\t\n",
			name, r.brokers, r.rate, r.rate/first[name], ours[r.brokers]/r.rate, r.delivered, slices.Min(busy), slices.Max(busy))
	}
}

func writeScaleCosts(w io.Writer, runs []*scaleRun) {
	fmt.Fprint(w, "\tbrokers\t")
	for _, cost := range scaleCosts {
		fmt.Fprintf(w, "%s\t", cost.name)
	}
	for _, r := range runs {
		fmt.Fprintf(w, "\n%s\t%d\t", r.peer.Name(), r.brokers)
		for _, cost := range scaleCosts {
			var all, busiest float64
			for _, rate := range r.perSecond(cost.counter) {
				all += rate / cost.ends
				busiest = max(busiest, rate)
			}
			fmt.Fprintf(w, "%.*f / %.*f\t", cost.decimals, all/r.rate, cost.decimals, busiest/r.rate)
		}
	}
	fmt.Fprintln(w)
}
