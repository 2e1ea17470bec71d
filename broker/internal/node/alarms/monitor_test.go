package alarms

import "testing"

func TestTheMemoryAlarmIgnoresGarbageAndEndsWithAMargin(t *testing.T) {
	const limit = 100
	var c memoryCheck
	for _, step := range []struct {
		what          string
		live, garbage int64
		checks        int
		alarm         bool // at each check
		collections   int
	}{
		{"at the limit", 20, 80, 2, false, 0},
		{"garbage, again and again", 20, 130, 3, false, 3},
		{"live memory", 150, 0, 2 * collectEvery, true, 2},
		{"released memory", 20, 130, 1, false, 1},
		{"above the limit", 101, 0, 1, true, 1},
		{"just below the limit", 96, 0, withinChecks - 1, true, 4},
		{"above the limit again", 101, 0, 1, true, 1},
		{"just below the limit again", 96, 0, withinChecks - 1, true, 4},
		{"below the limit for long enough", 96, 0, 2, false, 1},
		{"above the limit once more", 101, 0, 1, true, 1},
		{"well below the limit", 95, 0, 1, false, 0},
	} {
		collections := 0
		for i := range step.checks {
			used := step.live + step.garbage
			if _, alarm := c.check(limit, func() int64 { return used }, func() int64 { collections++; return step.live }); alarm != step.alarm {
				t.Fatalf("%s, check %d: the alarm is on: %v, want %v", step.what, i, alarm, step.alarm)
			}
		}
		if collections != step.collections {
			t.Errorf("%s: %d collections, want %d", step.what, collections, step.collections)
		}
	}
}

func TestTheWatermarkIsNearAboveThreeQuarters(t *testing.T) {
	for _, c := range []struct {
		used, limit int64
		want        bool
	}{{75, 100, false}, {76, 100, true}, {101, 100, true}, {76, 0, false}} {
		m := New(Config{MemoryLimit: c.limit})
		m.usedMemory.Store(c.used)
		if got := m.IsNearWatermark(); got != c.want {
			t.Errorf("with %d of %d bytes in use, IsNearWatermark is %t, want %t", c.used, c.limit, got, c.want)
		}
	}
}
