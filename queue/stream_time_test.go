package queue

import (
	"math"
	"testing"
	"time"
)

func TestASearchFollowsTheWallClock(t *testing.T) {
	// Each chunk has a segment of its own. All times are in minutes, and the search happens at minute 105.
	type chunk struct{ at, skew time.Duration }
	for _, c := range []struct {
		name        string
		chunks      []chunk
		skew, since time.Duration
		want        uint64
	}{
		{"no step", []chunk{{100, 0}, {102, 0}, {104, 0}}, 0, 101, 1},
		{"after all chunks", []chunk{{100, 0}}, 0, 101, 1},
		{"a step forward", []chunk{{100, 0}, {102, 10}, {104, 10}}, 10, 113, 2},
		{"a step forward keeps earlier times", []chunk{{100, 0}, {102, 0}, {104, 10}}, 10, 101, 1},
		{"a step back", []chunk{{100, 0}, {102, -10}, {104, -10}}, -10, 93, 2},
		{"to a time before a step back", []chunk{{100, 0}, {102, 0}, {104, -10}}, -10, 91, 1},
		{"a step back after the last chunk", []chunk{{100, 0}, {104, 0}}, -10, 93, 1},
		{"a wrong step back and its correction", []chunk{{98, 0}, {100, 0}, {102, -50}, {104, 0}}, 0, 99, 1},
		{"a wrong step forward and its correction", []chunk{{100, 0}, {102, 50}, {104, 0}}, 0, 103, 2},
		{"a restart has set the group's clock", []chunk{{80, 10}, {82, 10}, {104, 0}}, 0, 91, 1},
	} {
		s := sideWith(streaming(1, math.MaxUint64, 0))
		for _, one := range c.chunks {
			s.apply(one.at*time.Minute, append(AppendWallClock(nil, one.skew*time.Minute), appended(1, "", 0)...))
		}
		millis := func(minutes time.Duration) int64 { return (minutes * time.Minute).Milliseconds() }
		if got, _ := restored(t, s.m).Streams().Search(1, millis(c.since), millis(105+c.skew), millis(105)); got != c.want {
			t.Errorf("%s: the search begins at offset %d, want %d", c.name, got, c.want)
		}
	}
}

func TestAStepOfTheClockBeginsASegmentButChangesNoRetention(t *testing.T) {
	for _, step := range []time.Duration{10 * time.Minute, -10 * time.Minute} {
		s := sideWith(streaming(MaxSegmentBytes, math.MaxUint64, time.Minute))
		publish := func(skew time.Duration) []byte { return append(AppendWallClock(nil, skew), appended(1, "", 0)...) }
		s.expectChanges(t, time.Hour, appended(1, "", 0), "+0…1@0")
		s.expectChanges(t, time.Hour+time.Second, publish(step), "+1…2@1")
		s.expectChanges(t, time.Hour+2*time.Second, publish(step-ClockStep/2), "+2…3@1")
		if got, want := s.stream("").Newest, (time.Hour + 2*time.Second + step).Milliseconds(); got != want {
			t.Errorf("after a step of %v, the newest chunk has the time %d, want %d", step, got, want)
		}
		s.expectChanges(t, time.Hour+time.Minute, AppendTrim(nil), "-0")
		s.m = restored(t, s.m)
		due := time.Hour + time.Minute + 2*time.Second
		if at, _ := s.m.Streams().NextTrim(); at != int64(due) {
			t.Errorf("after a step of %v, the next trim is at %v, want %v", step, time.Duration(at), due)
		}
		s.expectChanges(t, due-1, AppendTrim(nil), "")
		s.expectChanges(t, due, AppendTrim(nil), "-1")
	}
}
