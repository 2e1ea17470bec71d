package relocation

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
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
