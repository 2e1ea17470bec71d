package migration

import (
	"cmp"
	"time"
)

// The default and the bounds of Timing.Quiet, in milliseconds.
const (
	defaultQuietMillis = 10_000
	minQuietMillis     = 100
	maxQuietMillis     = 600_000
)

// Timing holds all intervals of a migration. The comments give the defaults.
type Timing struct {
	// Quiet is how long a side must have no clients before the drain, and no messages after it: 10 s.
	Quiet time.Duration
	// Look is the pause between two readings of a management API: 2 s.
	Look time.Duration
	// Poll is the pause between two checks of a queue's demand, and of the record: 500 ms.
	Poll time.Duration
	// Turn is the shortest time before a bridge changes its direction: 5 s.
	Turn time.Duration
	// Store is the pause between two writes of the counts: 1 s.
	Store time.Duration
	// Retry is the first pause after a failure: 1 s. MaxRetry is the longest one: 1 min.
	Retry, MaxRetry time.Duration
}

// timingFor derives the intervals from apitypes.MigrationSource.QuietMillis.
func timingFor(quietMillis int) Timing {
	quiet := time.Duration(cmp.Or(quietMillis, defaultQuietMillis)) * time.Millisecond
	unit := min(quiet, defaultQuietMillis*time.Millisecond) // A long wait for clients must not slow the bridges down.
	return Timing{Quiet: quiet, Look: unit / 5, Poll: unit / 20, Turn: unit / 2, Store: unit / 10, Retry: unit / 10, MaxRetry: 6 * unit}
}
