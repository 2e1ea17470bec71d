package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/mirrormq/mirrormq/bench/driver"
	"github.com/mirrormq/mirrormq/bench/report"
)

// measurePatterns measures one pattern after the other. A pattern that fails verification gets no rate.
func (r *run) measurePatterns(ctx context.Context, target Target, rows []pattern) (report.Report, error) {
	result := report.Report{Broker: target.Name, Scenario: r.Name, Written: -1, Fsyncs: -1, Allocations: -1}
	for _, p := range rows {
		// Each pattern has its own queue, and its own id in the messages.
		own := &run{id: rand.Uint64(), Scenario: Scenario{
			Queues: 1, QueueType: p.queueType, AckQuorum: r.AckQuorum, Driver: driver.AMQP091{},
			Sizes: r.Sizes, Transient: r.Transient, WarmUp: r.WarmUp, Duration: r.Duration, Drain: r.Drain,
		}}
		err := own.withQueues(ctx, target, func() error {
			rate, err := own.measurePattern(ctx, target, p, &result.Total)
			if wrong, ok := errors.AsType[wrongAnswer](err); ok {
				result.Problems, rate, err = append(result.Problems, p.name+": "+string(wrong)), -1, nil
			}
			result.Patterns = append(result.Patterns, report.Pattern{Key: p.key, Name: p.name, Rate: rate})
			return err
		})
		if err != nil {
			return result, fmt.Errorf("bench: %s: %w", p.name, err)
		}
	}
	return result, fault(result)
}

// measurePattern returns the pattern's steps per second at the broker that leads the run's queue.
// It adds the number of published messages to total.
func (r *run) measurePattern(ctx context.Context, target Target, p pattern, total *uint64) (rate float64, err error) {
	leader := 0
	if target.Leader != nil && len(target.URLs) > 1 {
		if leader, err = target.Leader(ctx, r.queueName(0)); err != nil {
			return 0, err
		}
	}
	// The messages that a pattern leaves in its queue may take as long to consume as to publish.
	patience := 2*(r.WarmUp+r.Duration) + r.Drain
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	a, err := r.openApplication(limited, target.URLs[leader])
	if err != nil {
		return 0, err
	}
	rate, err = a.play(p, r.WarmUp, r.Duration)
	*total += a.sent
	switch {
	case ctx.Err() != nil:
		err = context.Cause(ctx)
	case err != nil && limited.Err() != nil:
		err = wrongAnswer(fmt.Sprintf("not finished after %s, with %d of %d messages received", patience, a.received, a.sent))
	}
	return rate, cmp.Or(err, a.close()) // After a failure the connections may be closed already.
}

// play prepares the pattern, repeats its step, and returns the steps per second after the warm-up.
func (a *application) play(p pattern, warmUp, duration time.Duration) (rate float64, err error) {
	if p.prepare != nil {
		if err := p.prepare(a); err != nil {
			return 0, err
		}
	}
	for _, length := range []time.Duration{warmUp, duration} {
		start, steps := time.Now(), 0
		for a.unmeasured = 0; steps == 0 || time.Since(start) < length; steps++ {
			if err := p.step(a); err != nil {
				return 0, err
			}
		}
		rate = float64(steps) / (time.Since(start) - a.unmeasured).Seconds()
	}
	return rate, a.drain()
}

// fsyncTime returns the median time to overwrite a block of a file below dir and sync it.
func fsyncTime(dir string) (_ time.Duration, err error) {
	file, err := os.CreateTemp(dir, "mirrormq-bench-")
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, file.Close(), os.Remove(file.Name())) }()
	block, times := newBody(4096, 0), make([]time.Duration, 51)
	for i := range times {
		start := time.Now()
		_, err := file.WriteAt(block, 0)
		if err = errors.Join(err, file.Sync()); err != nil {
			return 0, err
		}
		times[i] = time.Since(start)
	}
	slices.Sort(times)
	return times[len(times)/2], nil
}
