package report

import (
	"encoding/json"
	"fmt"
	"io"
	"time"
)

// Document holds the results of one command, and the context needed to judge and
// repeat that run.
type Document struct {
	When time.Time
	// Commit is the measured program's commit, or "" if unknown.
	Commit string
	// Command is the command line.
	Command []string
	Machine Machine
	// Versions maps each broker's name to the version that it reports.
	Versions    map[string]string
	Comparisons []Comparison
}

// WriteJSON writes the whole document, with durations in nanoseconds and sizes in bytes.
func (d Document) WriteJSON(w io.Writer) error {
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", " ")
	return encoder.Encode(d)
}

// History summarizes a document as one line of a history file.
type History struct {
	When    time.Time `json:"when"`
	Commit  string    `json:"commit"`
	Machine Machine   `json:"machine"`
	// Versions is copied from the document.
	Versions map[string]string `json:"versions,omitempty"`
	// Results is indexed by scenario, broker and Figure.Key.
	Results map[string]map[string]map[string]Result `json:"results"`
}

// Result holds the median of a figure for one broker. For every broker except the first, Result also
// holds a ratio: the first broker's figure divided by this broker's figure.
type Result struct {
	Value float64    `json:"value"`
	Ratio float64    `json:"ratio,omitempty"`
	Range [2]float64 `json:"range,omitzero"`
}

// History summarizes the document.
func (d Document) History() History {
	h := History{When: d.When, Commit: d.Commit, Machine: d.Machine, Versions: d.Versions, Results: map[string]map[string]map[string]Result{}}
	for _, c := range d.Comparisons {
		brokers := map[string]map[string]Result{}
		for i, reports := range c.Reports {
			if len(reports) > 0 {
				brokers[c.broker(i)] = c.results(i)
			}
		}
		h.Results[c.Scenario] = brokers
	}
	return h
}

func (c Comparison) results(broker int) map[string]Result {
	results := map[string]Result{}
	for _, figure := range c.figures() {
		value := figure.Median(c.Reports[broker])
		if value < 0 {
			continue
		}
		result := Result{Value: digits(value)}
		if broker > 0 {
			ratio := figure.Ratio(c.Reports[0], c.Reports[broker])
			result.Ratio, result.Range = digits(ratio.Median), [2]float64{digits(ratio.Low), digits(ratio.High)}
		}
		results[figure.Key] = result
	}
	return results
}

// digits rounds to four significant digits. More would be noise.
func digits(value float64) float64 {
	var short float64
	// Sscan can always parse the output of %g.
	_, _ = fmt.Sscan(fmt.Sprintf("%.4g", value), &short)
	return short
}

// Append writes h as one line of JSON.
func (h History) Append(w io.Writer) error { return json.NewEncoder(w).Encode(h) }
