package driver

import (
	"context"
	"testing"
	"testing/synctest"
)

func TestAnUnansweredRequestIsSentAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), jetStreamTimeout)
		defer cancel()
		requests := 0
		err := retried(ctx, jetStreamAnswerWait, func(ctx context.Context) error {
			requests++
			if requests == 1 {
				<-ctx.Done()
			}
			return ctx.Err()
		})
		if err != nil || requests != 2 {
			t.Errorf("got %v after %d requests, want the answer to the second", err, requests)
		}
	})
}
