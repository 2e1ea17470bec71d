package bench

import (
	"context"
	"os"
	"sync"
	"time"

	"github.com/mirrormq/mirrormq/bench/procstat"
	"github.com/mirrormq/mirrormq/bench/report"
)

// snapshot holds the counters at one time.
type snapshot struct {
	at                  int64
	confirmed, consumed uint64
	counters            Counters
	outside             outsideCounts
	broker, load        procstat.Usage
}

func (r *run) snapshot(ctx context.Context, target Target) (snapshot, error) {
	s := snapshot{counters: Counters{-1, -1}, outside: outsideCounts{-1, -1}}
	if target.outside != nil {
		s.outside = target.outside(ctx) // This comes first, because it takes long to find the sockets.
	}
	s.at, s.confirmed, s.consumed = now(), sum(r.publishers, confirmedOf), sum(r.consumers, receivedOf)
	var err error
	if target.Counters != nil {
		if s.counters, err = target.Counters(ctx); err != nil {
			return s, err
		}
	}
	if len(target.PIDs) > 0 {
		if s.broker, err = procstat.Of(target.PIDs...); err != nil && len(target.spares) == 0 { // With spares, a broker may be gone.
			return s, err
		}
	}
	// Measure this process without its children, which are the brokers. On an error the usage stays
	// unknown.
	s.load, _ = procstat.One(os.Getpid())
	return s, nil
}

// endMeasuring ends the measurement. It stores in the report how much the counters have grown since
// the given snapshot.
func (r *run) endMeasuring(ctx context.Context, target Target, before snapshot, result *report.Report) error {
	s, err := r.snapshot(ctx, target)
	r.phase.Store(draining)
	if err != nil {
		return err
	}
	result.Measured = time.Duration(s.at - before.at)
	result.Confirmed = s.confirmed - before.confirmed
	result.Consumed = s.consumed - before.consumed
	if s.broker.CPU > 0 {
		result.BrokerCPU = s.broker.CPU - before.broker.CPU
		result.Switches = s.broker.Switches - before.broker.Switches
	}
	result.LoadCPU = s.load.CPU - before.load.CPU
	result.RSS, result.PeakRSS = s.broker.RSS, s.broker.PeakRSS
	if s.broker.PeakRSS > 0 && s.broker.Written >= 0 && before.broker.Written >= 0 {
		result.Written = s.broker.Written - before.broker.Written
	}
	result.Fsyncs = grown(before.counters.Fsyncs, s.counters.Fsyncs)
	result.Allocations = grown(before.counters.Allocations, s.counters.Allocations)
	result.Flushes = max(grown(before.outside.flushes, s.outside.flushes), 0)
	result.Packets = max(grown(before.outside.packets, s.outside.packets), 0)
	return nil
}

// grown returns a counter's increase, or -1 if it is unknown.
func grown(before, after int64) int64 {
	if before < 0 || after < 0 {
		return -1
	}
	return after - before
}

// sampleEvery is the sampling interval of Report.Course.
const sampleEvery = 100 * time.Millisecond

// sample appends the current rates to result.Course at intervals of sampleEvery, until the returned
// function is called. Times are relative to the given snapshot.
func (r *run) sample(start snapshot, result *report.Report) (stop func()) {
	done := make(chan struct{})
	var sampling sync.WaitGroup
	sampling.Go(func() {
		tick := time.NewTicker(sampleEvery)
		defer tick.Stop()
		last := snapshot{at: now(), confirmed: sum(r.publishers, confirmedOf), consumed: sum(r.consumers, receivedOf)}
		for {
			select {
			case <-tick.C:
			case <-done:
				return
			}
			next := snapshot{at: now(), confirmed: sum(r.publishers, confirmedOf), consumed: sum(r.consumers, receivedOf)}
			seconds := time.Duration(next.at - last.at).Seconds()
			result.Course = append(result.Course, report.Moment{
				At:        time.Duration(next.at - start.at),
				Confirmed: float64(next.confirmed-last.confirmed) / seconds,
				Consumed:  float64(next.consumed-last.consumed) / seconds,
			})
			last = next
		}
	})
	return func() {
		close(done)
		sampling.Wait()
	}
}
