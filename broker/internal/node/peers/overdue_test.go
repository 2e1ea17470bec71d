package peers

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyTheFirstChangeWaitsForAFrozenBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := NewAppliedIndexes(nil, nil, nil)
		for i, step := range []struct {
			applied uint64
			wait    time.Duration
		}{{0, applyTimeout}, {0, 0}, {1, applyTimeout}, {4, 0}} {
			a.Set("b2", step.applied, 0, 0)
			began := time.Now()
			a.awaitPunctual(t.Context(), uint64(i+1), func() []string { return []string{"b2"} })
			if waited := time.Since(began); waited != step.wait {
				t.Errorf("change %d has waited %v for a broker at index %d, want %v", i+1, waited, step.applied, step.wait)
			}
		}
	})
}
