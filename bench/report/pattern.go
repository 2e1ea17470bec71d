package report

import (
	"fmt"
	"slices"
)

// Pattern is the result of one pattern of the scenario "everyday", or another row that only one scenario has.
type Pattern struct {
	// Key is the machine-readable name, and Name is the label.
	Key, Name string
	// Rate is in steps per second, unless Name has a unit. It is negative if it is unknown, or if the
	// pattern failed verification.
	Rate float64
}

// figures returns the rows of the comparison: one for each pattern, or Figures if it has no patterns.
func (c Comparison) figures() []Figure {
	all := slices.Concat(c.Reports...)
	if len(all) == 0 || len(all[0].Patterns) == 0 {
		return Figures
	}
	format := "%.0f"
	if c.Scenario == RoundTrips {
		format = "%.2f"
	}
	var figures []Figure
	for i, p := range all[0].Patterns { // Every report of a scenario has the same patterns.
		figures = append(figures, Figure{p.Name, p.Key, func(r Report) float64 { return r.Patterns[i].Rate }, format})
	}
	return figures
}

// patternText formats a report with patterns for Write. The rates appear in the comparison's table.
func (r Report) patternText() string {
	head := fmt.Sprintf("%s (%d): %s, %d rows\n  measured     %s\n", r.Broker, max(r.Brokers, 1), r.Scenario, len(r.Patterns), r.Describe())
	if r.Scenario == RoundTrips { // Its steps verify no messages.
		return head
	}
	return fmt.Sprintf("%s  verified     %s\n", head, r.verdict())
}
