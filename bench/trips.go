package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/trips"
)

const (
	// tripRepeats is how often a step runs at each broker. Its median time counts, because a broker's first
	// publishes through an exchange take longer. A step in bulk runs once, as it has several windows.
	tripRepeats = 5
	// tripPatience bounds the time for all steps at one broker.
	tripPatience = 2 * time.Minute
)

// measureTrips times each step at each broker, in units of Scenario.Distance. It reports the best and the worst broker,
// because those figures don't depend on which brokers happen to lead.
func (r *run) measureTrips(ctx context.Context, target Target) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1}
	took := make([][]float64, len(trips.Steps)) // by step and broker
	for _, url := range target.URLs {
		times, err := timeSteps(ctx, url)
		if err != nil {
			return result, err
		}
		for i, step := range trips.Steps {
			windows := max(step.Messages/trips.Window, 1)
			took[i] = append(took[i], float64(times[i])/float64(r.Distance)/float64(windows))
		}
	}
	for i, step := range trips.Steps {
		key := strings.NewReplacer(", ", "_", " ", "_").Replace(step.Name)
		result.Patterns = append(result.Patterns,
			report.Pattern{Key: key + "_best", Name: step.Name + ", best broker", Rate: slices.Min(took[i])},
			report.Pattern{Key: key + "_worst", Name: step.Name + ", worst broker", Rate: slices.Max(took[i])},
		)
	}
	return result, nil
}

// timeSteps returns the time of each step at one broker.
func timeSteps(ctx context.Context, url string) (times []time.Duration, err error) {
	connection, err := amqp091.Dial(url)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, tripPatience, fmt.Errorf("bench: the steps have not finished after %s", tripPatience))
	defer cancel()
	// A step ends early only with its connection.
	stop := context.AfterFunc(ctx, func() { _ = connection.CloseDeadline(time.Now()) })
	defer func() {
		stop()
		err = cmp.Or(context.Cause(ctx), errors.Join(err, connection.Close()))
	}()
	if err := trips.Prepare(connection); err != nil {
		return nil, err
	}
	for _, step := range trips.Steps {
		repeats := tripRepeats
		if step.Messages > 0 {
			repeats = 1
		}
		took, err := step.Time(connection, repeats)
		if err != nil {
			return nil, fmt.Errorf("bench: %s: %w", step.Name, err)
		}
		times = append(times, took)
	}
	return times, nil
}
