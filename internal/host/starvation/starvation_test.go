package starvation

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// writeSchedule writes schedstat files for four threads whose times add up to the given total.
func writeSchedule(t *testing.T, threads string, total schedule) {
	t.Helper()
	for id := range 4 {
		dir := filepath.Join(threads, strconv.Itoa(id))
		testsupport.Must(t, os.MkdirAll(dir, 0o755))
		text := fmt.Appendf(nil, "%d %d 17\n", total.ran/4, total.waited/4)
		testsupport.Must(t, os.WriteFile(filepath.Join(dir, "schedstat"), text, 0o644))
	}
}

func TestRunQueueDelayDistinguishesStarvedFromIdle(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		after, late time.Duration
		schedule    schedule
		want        bool
	}{
		"idle":                   {sampleEvery, 0, schedule{20 * ms, 200 * ms}, false},
		"sharing the CPU fairly": {sampleEvery, 0, schedule{1500 * ms, 2500 * ms}, false},
		"starved":                {sampleEvery, 0, schedule{100 * ms, 4000 * ms}, true},
		"an overdue call of Look samples at once": {400 * ms, 350 * ms, schedule{4 * ms, 360 * ms}, true},
		"stopped, but not starved":                {3000 * ms, 2950 * ms, schedule{4 * ms, 4 * ms}, false},
	} {
		t.Run(name, func(t *testing.T) {
			s, now := Detector{threads: t.TempDir()}, time.Now()
			writeSchedule(t, s.threads, schedule{time.Hour, time.Hour})
			s.sample(now)
			writeSchedule(t, s.threads, schedule{time.Hour + c.schedule.ran, time.Hour + c.schedule.waited})
			now = now.Add(c.after)
			if got := s.Look(now, c.late); got != c.want {
				t.Errorf("Look returned starved = %v, want %v", got, c.want)
			}
			if got := s.Look(now.Add(starvedFor/2), 0); got != c.want {
				t.Errorf("after a short quiet time, Look returned starved = %v, want %v", got, c.want)
			}
			if s.Look(now.Add(starvedFor), 0) {
				t.Error("after a long quiet time the process should not count as starved")
			}
		})
	}
}
