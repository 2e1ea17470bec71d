package relocation

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/topology"
)

func TestAFullCarrierEndsWhenItsSubmissionsFail(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &carrier{changed: make(chan struct{}, 1), stopping: make(chan struct{})}
		c.mu.inFlight = maxInFlight
		time.AfterFunc(time.Minute, func() { c.change(func() { c.mu.failed = true }) })
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		start := time.Now()
		if err := c.submit(ctx, []byte("op"), 1, nil); !errors.Is(err, errStopped) || time.Since(start) != time.Minute {
			t.Errorf("got %v after %v, want errStopped at the failure after 1m", err, time.Since(start))
		}
	})
}

func TestANewCarrierCountsFromTheStoredSwitch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		now := time.Now()
		for stored, want := range map[int64]time.Duration{now.Add(-time.Hour).UnixNano(): time.Hour, now.Add(time.Hour).UnixNano(): 0, 0: 0} {
			if got := now.Sub(switchedAt(&topology.Queue{Stepped: stored}, now)); got != want {
				t.Errorf("with the stored time %d, the switch was %v ago, want %v", stored, got, want)
			}
		}
	})
}
