package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
)

// timeLimit is the end of a comparison, or of one scenario. The zero value is no limit.
type timeLimit struct{ end time.Time }

// share returns the limit of the next of the given number of scenarios. The later ones get the time that it leaves.
func (l timeLimit) share(scenarios int) timeLimit {
	if l.end.IsZero() {
		return l
	}
	return timeLimit{time.Now().Add(time.Until(l.end) / time.Duration(scenarios))}
}

func (l timeLimit) allows(d time.Duration) bool { return l.end.IsZero() || d <= time.Until(l.end) }

// playScenarios returns the comparison of each scenario. After an error, the last one is unfinished. A limit other than 0
// ends compare's context, which kills the running brokers. Each scenario gets a share of that time for its added rounds.
func playScenarios(ctx context.Context, limit time.Duration, scenarios []Named, compare comparer) ([]report.Comparison, error) {
	var whole timeLimit
	if limit > 0 {
		whole.end = time.Now().Add(limit)
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, whole.end)
		defer cancel()
	}
	var all []report.Comparison
	for i, s := range scenarios {
		comparison, err := compare(ctx, s, whole.share(len(scenarios)-i))
		all = append(all, comparison)
		if err != nil && !whole.allows(time.Nanosecond) {
			return all, fmt.Errorf("bench: the --time-limit of %v is over: raise it, or select fewer scenarios: %w", limit, err)
		}
		if err != nil {
			return all, err
		}
	}
	return all, nil
}

// comparer plays the rounds of one scenario.
type comparer func(ctx context.Context, s Named, share timeLimit) (report.Comparison, error)
