package base

import (
	"testing"
	"time"
)

func TestABackoffDoublesWithinItsBounds(t *testing.T) {
	backoff := Backoff{Min: 3, Max: 20}
	var pause time.Duration
	for i, want := range []time.Duration{3, 6, 12, 20, 20} {
		pause = backoff.After(pause)
		if pause != want {
			t.Fatalf("pause %d is %v, want %v", i+1, pause, want)
		}
	}
}
