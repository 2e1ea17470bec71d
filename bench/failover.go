package bench

import (
	"context"
	"errors"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
)

// victim returns the index of the broker that the run will kill, or nil if it kills none.
func (r *run) victim(ctx context.Context, target Target) (*int, error) {
	if r.KillAfter <= 0 {
		return nil, nil
	}
	if target.Leader == nil || target.Kill == nil || len(target.URLs) < 2 {
		return nil, errors.New("bench: a failover needs several brokers that the run has started")
	}
	leader, err := target.Leader(ctx, r.queueName(0))
	if err != nil {
		return nil, err
	}
	return &leader, nil
}

// scheduleKill kills the victim, if any, after KillAfter. It measures the longest stalls of confirms
// and deliveries between the kill and the call of the returned function.
func (r *run) scheduleKill(result *report.Report) (finish func()) {
	if r.kill == nil {
		return func() {}
	}
	killed := make(chan struct{})
	timer := time.AfterFunc(r.KillAfter, func() {
		defer close(killed)
		r.confirmGap.armed.Store(true)
		r.deliveryGap.armed.Store(true)
		r.kill()
	})
	return func() {
		if !timer.Stop() {
			<-killed
		}
		// A stall that has not ended yet counts too.
		for _, g := range []*gap{&r.confirmGap, &r.deliveryGap} {
			g.note(now())
		}
		result.KilledAt = r.KillAfter
		result.ConfirmGap = time.Duration(r.confirmGap.longest.Load())
		result.DeliveryGap = time.Duration(r.deliveryGap.longest.Load())
	}
}
