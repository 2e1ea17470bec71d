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
// and deliveries between the kill and the call of the returned function. Without a victim, it measures the longest
// stall of confirms from now on.
func (r *run) scheduleKill(result *report.Report) (finish func()) {
	if r.kill == nil {
		r.confirmGap.last.Store(now())
		r.confirmGap.armed.Store(true)
		return func() {
			result.Pause = time.Duration(r.confirmGap.longest.Load())
			if sum(r.publishers, settledOf) < sum(r.publishers, sentOf) { // A stall that has not ended yet counts too.
				result.Pause = r.confirmGap.longestUntil(now())
			}
		}
	}
	killed := make(chan struct{})
	var sentBefore uint64
	timer := time.AfterFunc(r.KillAfter, func() {
		defer close(killed)
		for _, g := range []*gap{&r.confirmGap, &r.deliveryGap} {
			g.last.CompareAndSwap(0, now()) // If nothing has come yet, the stall counts from the kill.
			g.armed.Store(true)
		}
		r.kill()
		sentBefore = sum(r.publishers, sentOf)
	})
	return func() {
		if !timer.Stop() {
			<-killed
			result.Stalled = sum(r.publishers, confirmedOf) <= sentBefore && sum(r.publishers, settledOf) < sum(r.publishers, sentOf)
		}
		result.KilledAt = r.KillAfter
		result.ConfirmGap, result.DeliveryGap = r.confirmGap.longestUntil(now()), r.deliveryGap.longestUntil(now())
		result.Pause = result.ConfirmGap
		r.deliveryGap.note(now()) // The consumers get the whole of Scenario.Drain to catch up.
	}
}
