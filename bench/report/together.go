package report

import (
	"io"
	"slices"
)

// togetherRisk is the risk that NoWorseTogether fails a figure that is right at its bound. It can be higher than
// failRisk, because a run has only one such look, at three figures.
const togetherRisk = 1.0 / 200

// NoWorseTogether judges each bound for load on the rounds of all scenarios that have it. Those show a small loss that
// the noise hides in each single scenario. It prints a table like NoWorse, and returns the number of failed figures.
//
// Only its failures count: they prove that at least one scenario misses the bound. A pass proves nothing, because one
// scenario's gain can hide another's loss.
func NoWorseTogether(w io.Writer, comparisons []Comparison, before int) (failed int, err error) {
	var verdicts []Verdict
	for _, b := range bounds {
		if v, ok := b.judgeTogether(comparisons, before); ok {
			verdicts = append(verdicts, v)
			if v.Fails() {
				failed++
			}
		}
	}
	if len(verdicts) == 0 {
		return 0, nil
	}
	all := Comparison{Scenario: "the scenarios together", Reports: comparisons[0].Reports} // The reports name the builds.
	return failed, all.writeVerdicts(w, before, verdicts)
}

// judgeTogether returns false unless several scenarios have the bound and its figure.
func (b bound) judgeTogether(comparisons []Comparison, before int) (v Verdict, ok bool) {
	figure := figureOf(Figures, b.key)
	var samples []float64
	scenarios := 0
	for _, c := range comparisons {
		if !slices.Contains(c.bounds(), b) {
			continue
		}
		if own := b.samples(figure, c.Reports[0], c.Reports[before]); len(own) > 0 {
			samples = append(samples, own...)
			scenarios++
		}
	}
	if scenarios < 2 {
		return Verdict{}, false
	}
	v = b.lookAtRisk(samples, togetherRisk)
	v.Name = figure.Name
	return v, true
}
