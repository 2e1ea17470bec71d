package testcluster

import (
	"testing"
	"time"
)

func TestAHandBackExcusesOnlyTheFlagsOfMessagesOnTheirWay(t *testing.T) {
	for at, want := range map[time.Duration]int{5 * time.Second: 1, 11 * time.Second: 0, 20 * time.Second: 1} {
		l := newLedger(newTimeline(nil), 3)
		l.mu.suspected = []needlessFlag{{published: 10 * time.Second, delivered: 12 * time.Second}}
		l.handedBack(l.timeline.start.Add(at))
		if _, problems := l.Judge(); len(problems) != want {
			t.Errorf("with a transfer at %v, the problems are %q, want %d", at, problems, want)
		}
	}
}
