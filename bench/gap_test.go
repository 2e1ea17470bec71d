package bench

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/bench/report"
	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func TestGapIncludesTimeSinceLastEventBeforeMeasuringStarts(t *testing.T) {
	var g gap
	for _, at := range []int64{10, 500, 510} {
		g.note(at)
	}
	if g.longest.Load() != 0 {
		t.Errorf("the longest gap is %d before measuring starts, want 0", g.longest.Load())
	}
	g.armed.Store(true)
	for _, at := range []int64{600, 640, 650} {
		g.note(at)
	}
	if g.longest.Load() != 90 {
		t.Errorf("the longest gap is %d, want 90", g.longest.Load())
	}
}

func TestScheduledKillStartsMeasuringGaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		killed := 0
		target := Target{
			URLs: []string{"a", "b", "c"}, PIDs: []int{1, 2, 3},
			Leader: func(context.Context, string) (int, error) { return 1, nil },
			Kill:   func(broker int) { killed = broker },
		}
		s := throughput()
		s.KillAfter = time.Second
		r, err := newRun(s)
		testsupport.Must(t, err)
		victim, err := r.victim(t.Context(), target)
		if err != nil || victim == nil || *victim != 1 {
			t.Fatalf("victim returned %v, %v, want broker 1", victim, err)
		}
		if left := target.without(*victim); len(left.URLs) != 2 || left.URLs[1] != "c" || left.PIDs[1] != 3 {
			t.Errorf("the remaining target is %v, want the first and third broker", left)
		}
		r.kill = func() { target.Kill(*victim) }
		var result report.Report
		finish := r.scheduleKill(&result)
		r.confirmGap.note(now())
		<-time.After(2 * time.Second)
		r.confirmGap.note(now())
		<-time.After(time.Second)
		finish()
		if killed != 1 || result.ConfirmGap != 2*time.Second || result.DeliveryGap != 2*time.Second || result.KilledAt != time.Second {
			t.Errorf("killed broker %d with report %+v, want broker 1 at 1s, and gaps of 2s, also without any delivery", killed, result)
		}
	})
}
