package base

import "time"

// Backoff bounds a pause that doubles with each failed attempt. The caller keeps the last pause.
type Backoff struct {
	Min, Max time.Duration
}

// After returns the pause that follows the given one. The pause after 0 is Min.
func (b Backoff) After(pause time.Duration) time.Duration {
	return min(max(2*pause, b.Min), b.Max)
}
