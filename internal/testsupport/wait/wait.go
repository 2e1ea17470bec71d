// Package wait lets a test wait until a condition holds. A test waits for an event, never for a
// time: Patience only ends a test that would hang, and promises nothing about speed.
package wait

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"
)

// Patience is how long For and Until wait.
const Patience = time.Minute

var errNotYet = errors.New("the condition does not hold")

// For waits until holds returns true. After Patience it ends the test, and names what it waited for.
func For(t testing.TB, what string, holds func() bool) {
	t.Helper()
	Until(t, what, True(holds))
}

// Until waits until check returns nil. After Patience it ends the test with check's last error.
func Until(t testing.TB, what string, check func() error) {
	t.Helper()
	Within(t, Patience, what, check)
}

// Within is Until with a limit of its own, for work that takes long even on a quiet machine.
func Within(t testing.TB, limit time.Duration, what string, check func() error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), limit) // t.Context has ended in a cleanup.
	defer cancel()
	if err := Poll(ctx, check); err != nil {
		t.Fatalf("waited %v for %s: %v", limit, what, err)
	}
}

// Poll calls check until it returns nil or ctx ends. It suits goroutines that may not end the test.
// The interval grows from 1 to 100 ms, so that a long wait leaves CPU time for other tests.
func Poll(ctx context.Context, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}
		select {
		case <-time.After(min(time.Millisecond+time.Since(began)/8, 100*time.Millisecond)):
		case <-ctx.Done():
		}
	}
}

// True turns a condition into a check for Until, Within and Poll.
func True(holds func() bool) func() error {
	return func() error {
		if holds() {
			return nil
		}
		return errNotYet
	}
}
