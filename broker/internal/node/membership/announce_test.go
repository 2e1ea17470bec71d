package membership

import (
	"errors"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

func TestAFounderThatKeepsLosingWaitsForItsTurn(t *testing.T) {
	change := withFewAttempts(func(known *memberlist.Members) (*memberlist.Members, error) { return known, nil })
	for attempt, want := range []error{nil, nil, nil, errContended} {
		if _, err := change(nil); !errors.Is(err, want) {
			t.Errorf("attempt %d: got %v, want %v", attempt+1, err, want)
		}
	}
	names := []string{"a", "b", "c", "d"}
	for name, want := range map[string]time.Duration{"a": 0, "b": 40 * time.Millisecond, "d": 120 * time.Millisecond, "removed": 0} {
		if got := staggerOf(name, names); got != want {
			t.Errorf("%s waits for %v, want %v", name, got, want)
		}
	}
}
