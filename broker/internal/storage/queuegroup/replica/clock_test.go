package replica

import (
	"testing"
	"time"
)

// Time advances by one second per step of the test. A broker's wall clock may be wrong, but the time
// of the last entry is known from the log.
func TestGroupClockFollowsElapsedTime(t *testing.T) {
	const hour = 3600
	for _, c := range []struct {
		name string
		wall int64   // the wall clock at the start, in seconds
		last int64   // the last entry's time in the log
		sets []int64 // times in the entries that arrive from a leader, one entry per second
		want int64   // the group's time one second later, when this broker is the leader
	}{
		{"all brokers were stopped for an hour", 2 * hour, hour, nil, 2*hour + 1},
		{"all brokers were stopped, and the wall clock is behind", hour, 2 * hour, nil, 2 * hour},
		{"a mirror whose wall clock is ahead", 9 * hour, hour, []int64{hour, hour + 1}, hour + 2},
		{"a mirror whose wall clock is behind", 0, hour, []int64{hour}, hour + 1},
		{"the newest entry arrived late", 0, hour, []int64{hour, hour + 1, hour}, hour + 3},
		{"an earlier leader's clock was ahead", hour, hour, []int64{hour, 3 * hour}, 3*hour + 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			now := time.Unix(12345, 0)
			started := now
			wall := func() time.Time { return time.Unix(c.wall, 0).Add(now.Sub(started)) }
			clock := newClock(wall, func() time.Time { return now })
			for _, at := range c.sets {
				clock.set(time.Unix(at, 0).UnixNano())
				now = now.Add(time.Second)
			}
			if len(c.sets) == 0 {
				now = now.Add(time.Second)
			}
			last := time.Unix(c.last, 0).UnixNano()
			got := clock.now(last)
			if want := time.Unix(c.want, 0).UnixNano(); got != want {
				t.Errorf("the group's time is %v, want %v", time.Unix(0, got).UTC(), time.Unix(0, want).UTC())
			}
			now = now.Add(time.Minute)
			if passed := clock.now(last) - got; passed != int64(time.Minute) {
				t.Errorf("the group's time advanced by %v, want one minute", time.Duration(passed))
			}
		})
	}
}

func TestAMirrorTakesOverWithTheTimeOfTheLastLeader(t *testing.T) {
	now := time.Unix(12345, 0)
	read := func() time.Time { return now }
	clock := newClock(read, read)
	clock.follow(1, int64(100*time.Second))
	now = now.Add(5 * time.Second)
	last := int64(103 * time.Second) // The second leader lags by 2 s.
	clock.follow(2, last)
	now = now.Add(time.Second)
	if passed := time.Duration(clock.now(last) - last); passed != time.Second {
		t.Errorf("the group's time has advanced by %v since the last entry, want 1 s", passed)
	}
}

// Regression: the leader's time stood still until its estimate had caught up, so its successor released delays early.
func TestAMirrorsClockDoesNotPassThatOfALeaderWithALateEstimate(t *testing.T) {
	at := time.Unix(1000, 0)
	read := func() time.Time { return at }
	leader, mirror := newClock(read, read), newClock(read, read)
	last := at.UnixNano()
	leader.follow(1, last-int64(time.Second))
	for range 2 {
		last = leader.now(last)
		mirror.follow(2, last)
		at = at.Add(time.Minute)
	}
	if ahead := time.Duration(mirror.now(last) - leader.now(last)); ahead != 0 {
		t.Errorf("the mirror's clock is %v ahead of the leader's, want 0", ahead)
	}
}
