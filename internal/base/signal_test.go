package base

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestAwaitChecksOnceForEachChangeAndMissesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		var s Signal
		time.AfterFunc(time.Minute, s.Notify)
		checks := 0
		err := Await(ctx, s.Next, func() bool {
			checks++
			if checks == 1 {
				s.Notify() // The state changes just after it was read.
			}
			return false
		})
		if checks != 3 || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %d checks and the error %v, want 3 and the deadline", checks, err)
		}
	})
}
