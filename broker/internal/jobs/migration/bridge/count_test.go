package bridge

import (
	"errors"
	"testing"
	"time"
)

func TestOnlyAnAnswerKeepsAQueueChecked(t *testing.T) {
	began := time.Unix(1e9, 0)
	for name, c := range map[string]struct {
		reading reading
		want    Status
	}{
		"both sides answer": {reading{began: began, old: Side{Ready: 1}}, Status{Checked: began, Old: Side{Ready: 1}}},
		"a missing queue":   {reading{began: began, err: errMissing, missing: true}, Status{Checked: began, Missing: true}},
		"a failure":         {reading{began: began, err: errors.New("down")}, Status{Old: Side{Ready: 9}, Problem: "down"}},
	} {
		q := new(queue)
		q.report(reading{began: began.Add(-time.Second), old: Side{Ready: 9}})
		q.report(c.reading)
		if got := q.status(); got != c.want {
			t.Errorf("%s: the status is %+v, want %+v", name, got, c.want)
		}
	}
}

func TestAReadingLeavesOutTheBridgesOwnConsumer(t *testing.T) {
	for _, c := range []struct {
		direction         direction
		before, after     uint64 // worker.runs
		wantOld, wantHere int
	}{{toHere, 2, 2, 1, 1}, {toHere, 1, 1, 0, 1}, {toHere, 2, 4, 0, 1}, {toOld, 1, 2, 1, 0}} {
		w := &worker{direction: c.direction}
		w.runs.Store(c.after)
		r := reading{old: Side{Consumers: 1}, here: Side{Consumers: 1}}
		r.leaveOutWorker(w, c.before)
		if r.old.Consumers != c.wantOld || r.here.Consumers != c.wantHere {
			t.Errorf("%+v: %d consumers remain at the old broker, and %d here", c, r.old.Consumers, r.here.Consumers)
		}
	}
}

func TestAMissingQueueThatMattersIsCountedAgainSoon(t *testing.T) {
	config := &Config{Poll: time.Second, Turn: 8 * time.Second, MaxPause: time.Hour}
	for name, c := range map[string]struct {
		reading reading
		want    time.Duration
	}{
		"missing, with messages here": {reading{missing: true, here: Side{Ready: 1}}, 2 * time.Second},
		"missing and unused":          {reading{missing: true}, time.Hour},
		"another failure":             {reading{here: Side{Ready: 1}}, time.Hour},
	} {
		q := &queue{counting: retry{pause: time.Hour}}
		before := time.Now()
		q.delayNextCount(c.reading, config)
		if at := q.counting.at; at.Before(before.Add(c.want)) || time.Until(at) > c.want {
			t.Errorf("%s: the next count is due in %v, want %v", name, at.Sub(before), c.want)
		}
	}
}
