package snapshot

import (
	"testing"
	"time"
)

// throttled simulates mirrors that take as many bytes as the throttle allows. It returns how many
// bytes they get in the last second. The parameter commits is the clients' commit rate in bytes per
// second.
func throttled(seconds int, commits float64) float64 {
	now := time.Unix(1000, 0)
	p := newThrottle(func() time.Time { return now })
	const step, piece = 5 * time.Millisecond, 64 << 10
	var owed, taken float64
	for i := range seconds * int(time.Second/step) {
		now = now.Add(step)
		if owed += commits * step.Seconds(); owed >= piece {
			p.Committed(int(owed))
			owed = 0
		}
		if i >= (seconds-1)*int(time.Second/step) {
			for n := 0; n < 100 && p.Take(piece); n++ {
				taken += piece
			}
		}
	}
	return taken
}

func TestCatchUpRateFollowsCommitRate(t *testing.T) {
	for _, commits := range []float64{1 << 20, 20 << 20, 40 << 20, 100 << 20} {
		want := max(minThrottleRate, throttleShare*commits)
		if got := throttled(4, commits); got < 0.95*want || got > 1.1*want {
			t.Errorf("while clients commit %.0f bytes a second, mirrors get %.0f, want %.0f", commits, got, want)
		}
	}
	if got := throttled(2, 0); got < 1<<30 {
		t.Errorf("mirrors get %.0f bytes a second while clients are idle, want at least 1 GiB", got)
	}
}
