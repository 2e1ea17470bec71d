package membership

import (
	"testing"
	"time"
)

func TestFoundersListenOnlyWhileTheyRun(t *testing.T) {
	const delay = 2500 * time.Millisecond
	var m meeting
	now := time.Unix(1, 0)
	for _, round := range []struct {
		what   string
		after  time.Duration
		agreed []string
		want   time.Duration
	}{
		{"the start", 0, nil, delay},
		{"a short round", 250 * time.Millisecond, nil, 2250 * time.Millisecond},
		{"a pause of a minute", time.Minute, nil, 1250 * time.Millisecond},
		{"another founder's arrival", time.Second, []string{"b2"}, delay},
		{"a whole round", time.Second, []string{"b2"}, 1500 * time.Millisecond},
	} {
		now = now.Add(round.after)
		if got := m.remainingDelay(round.agreed, delay, now); got != round.want {
			t.Errorf("after %s, the founders must listen for %v more, want %v", round.what, got, round.want)
		}
	}
}
