package bench

import (
	"context"
	"errors"
	"sync"

	"github.com/mirrormq/mirrormq/bench/report"
)

// playBesideFlood is like play, while a second run floods a queue of its own. Both runs are verified. The report leaves
// out what the brokers and the clients have used, because the flood causes nearly all of it.
func (r *run) playBesideFlood(ctx context.Context, target Target) (report.Report, error) {
	target.PIDs, target.Counters, target.outside = nil, nil, nil
	flood := throughput()
	flood.WarmUp, flood.Duration, flood.Drain, flood.Driver = r.WarmUp, r.Duration, r.Drain, r.Driver
	var flooded report.Report
	var floodErr error
	var flooding sync.WaitGroup
	flooding.Go(func() { flooded, floodErr = Run(ctx, target, flood) })
	result, err := r.play(ctx, target)
	flooding.Wait()
	result.FloodRate, result.LoadCPU = flooded.Rate(), 0
	return result, errors.Join(err, floodErr)
}
