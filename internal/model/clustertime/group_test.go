package clustertime

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

func TestAGroupsTimeStandsUntilTheClustersIsKnown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		last := a.Group(1).Now(0)
		<-time.After(time.Hour)
		a.start(three...)
		if passed := time.Duration(a.Group(1).Now(last) - last); passed != 0 || a.Group(1).Runs() {
			t.Errorf("%v have passed before another broker has reported, want none", passed)
		}
		exchange(a, b, c)
		if passed := time.Duration(a.Group(1).Now(last) - last); passed != time.Hour {
			t.Errorf("%v have passed, want an hour", passed)
		}
	})
}

// A leader of release 0.7.0 is that far behind if its wall clock was corrected after its start.
func TestAGroupKeepsItsLeadAcrossARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		entered := time.Now()
		last := entered.Add(-2 * day).UnixNano()
		a.Group(1).Follow(1, last)
		a.save()
		<-time.After(time.Minute)
		restart(a, b, c)
		if passed := time.Duration(a.Group(1).Now(last) - last); passed != time.Minute-leadMargin {
			t.Errorf("%v have passed, want a little under a minute", passed)
		}
		if lag, date := a.Group(1).Lag(), a.record.DateOf(1, last); lag != 2*day || !date.Equal(entered.Add(leadMargin)) {
			t.Errorf("the group lags by %v, and its entry has the date %v, want two days and %v", lag, date, entered)
		}
	})
}

func TestAMirrorTakesOverWithTheTimeOfTheLastLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := New(Config{}).Group(1)
		g.Follow(1, int64(100*time.Second))
		<-time.After(5 * time.Second)
		last := int64(103 * time.Second) // The second leader lags by 2 s.
		g.Follow(2, last)
		<-time.After(time.Second)
		g.Follow(2, last) // An entry that arrives late changes nothing.
		if passed := time.Duration(g.Now(last) - last); passed != time.Second {
			t.Errorf("the group's time has advanced by %v since the last entry, want 1 s", passed)
		}
	})
}

// Regression: the leader's time stood still until its estimate had caught up, so its successor released delays early.
func TestAMirrorsClockDoesNotPassThatOfALeaderWithALateEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, mirror := New(Config{}).Group(1), New(Config{}).Group(1)
		last := time.Now().UnixNano()
		leader.Follow(1, last-int64(time.Second))
		for range 2 {
			last = leader.Now(last)
			mirror.Follow(2, last)
			<-time.After(time.Minute)
		}
		if ahead := time.Duration(mirror.Now(last) - leader.Now(last)); ahead != 0 {
			t.Errorf("the mirror's clock is %v ahead of the leader's, want 0", ahead)
		}
	})
}

// Release 0.7.0 stores no record. Its groups are that far behind if the wall clock was corrected after its start.
func TestAnUndatedGroupGoesOnFromItsLastEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := time.Now().Add(-2 * day).UnixNano()
		m := &machine{name: "a", record: Record{Undated: []entry.GroupID{1}}}
		m.start("a")
		m.Group(1).Now(0) // The replica has not applied its log yet.
		m.save()
		m.start("a") // The first process has crashed that early.
		if passed := time.Duration(m.Group(1).Now(last) - last); passed != 0 {
			t.Errorf("%v have passed, want none", passed)
		}
		m.save()
		<-time.After(time.Hour)
		m.start("a")
		if passed := time.Duration(m.Group(1).Now(last) - last); passed != time.Hour {
			t.Errorf("%v have passed at the next start, want the downtime of an hour", passed)
		}
	})
}

func TestBeforeAPossibleRollbackAnUndatedGroupGoesOnFromTheDate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		last := time.Now().Add(-2 * day).UnixNano()
		m := &machine{name: "a", record: Record{Undated: []entry.GroupID{1, 2}}}
		m.start("a")
		m.Group(1).Now(last)
		m.Group(2).Follow(1, last)
		m.CountGaps()
		for id, want := range map[entry.GroupID]time.Duration{1: 2 * day, 2: 0} {
			if passed := time.Duration(m.Group(id).Now(last) - last); passed != want {
				t.Errorf("%v have passed in group %d, want %v", passed, id, want)
			}
		}
	})
}
