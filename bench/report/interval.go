package report

import (
	"math"
	"slices"
)

// interval estimates the centre of a distribution. An end is infinite if there are too few samples to set it.
type interval struct{ low, centre, high float64 }

// intervalOf returns the estimate of Hodges and Lehmann, with the confidence interval of Wilcoxon's signed-rank
// test. The true centre lies below the interval with at most the probability lowRisk, and above it with at most
// highRisk. That holds for any symmetric noise, as two runs of one build have it. Student's interval was turned
// down: one stalled round would widen it for good.
//
// It takes O(n³) steps. REQUIRES: there is a sample, and both risks are below 0.5.
func intervalOf(samples []float64, lowRisk, highRisk float64) interval {
	var means []float64 // of each pair of samples, and of each sample with itself
	for i, a := range samples {
		for _, b := range samples[i:] {
			means = append(means, (a+b)/2)
		}
	}
	slices.Sort(means)
	result := interval{low: math.Inf(-1), centre: median(means), high: math.Inf(1)}
	var risk float64
	for outside, chance := range rankSumChances(len(samples)) {
		risk += chance
		if risk <= lowRisk {
			result.low = means[outside]
		}
		if risk <= highRisk {
			result.high = means[len(means)-1-outside]
		}
	}
	return result
}

// rankSumChances returns the probability of each sum of the numbers 1 to n, if a coin decides whether each number
// counts. That is also the distribution of the number of means that lie on one side of the true centre.
func rankSumChances(n int) []float64 {
	chances := make([]float64, n*(n+1)/2+1)
	chances[0] = 1
	for rank := 1; rank <= n; rank++ {
		for sum := rank * (rank + 1) / 2; sum >= 0; sum-- {
			if sum >= rank {
				chances[sum] += chances[sum-rank]
			}
			chances[sum] /= 2
		}
	}
	return chances
}
