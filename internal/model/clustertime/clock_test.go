package clustertime

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

const day = 24 * time.Hour

// machine runs one broker's clock at a time, in a bubble of package synctest.
type machine struct {
	*Clock
	name   string
	ahead  atomic.Int64 // of the wall clock
	stood  atomic.Int64 // how long the monotonic clock has stood
	record Record
	writes int
	log    bytes.Buffer
}

func (m *machine) start(members ...string) {
	m.Clock = New(Config{
		Self: m.name, Logger: slog.New(slog.NewTextHandler(&m.log, nil)),
		Wall:      func() time.Time { return time.Now().Add(time.Duration(m.ahead.Load())) },
		Monotonic: func() time.Time { return time.Now().Add(-time.Duration(m.stood.Load())) },
	})
	store := func(r Record) error {
		m.record = r
		m.writes++
		return nil
	}
	m.Resume(m.record, Cluster{Members: func() []string { return members }, Announce: func() {}, Store: store})
}

func (m *machine) save() { m.store(m.isOutdated) }

var three = []string{"a", "b", "c"}

func startThree() (a, b, c *machine) {
	a, b, c = &machine{name: "a"}, &machine{name: "b"}, &machine{name: "c"}
	restart(a, b, c)
	return a, b, c
}

// restart lets the machines meet each other, but no other.
func restart(all ...*machine) {
	for _, m := range all {
		m.start(three...)
	}
	exchange(all...)
	for _, m := range all {
		_ = m.Decide(context.Background())
		m.save()
	}
}

func exchange(all ...*machine) {
	var readings []Reading
	for _, m := range all {
		readings = append(readings, m.Reading())
	}
	for _, to := range all {
		for i, from := range all {
			if from != to {
				to.Hear(from.name, readings[i])
			}
		}
	}
}

func expectTime(t *testing.T, behind time.Duration, all ...*machine) {
	t.Helper()
	for _, m := range all {
		if got := time.Since(m.Now()); got != behind {
			t.Errorf("the time of %s is %v behind the true time, want %v", m.name, got, behind)
		}
	}
}

func TestAMajorityDecidesTheDowntime(t *testing.T) {
	for _, c := range []struct {
		name   string
		ahead  []time.Duration // of the brokers that return
		behind time.Duration
	}{
		{"one of three is ahead", []time.Duration{day, 0, 0}, 0},
		{"one of three is behind", []time.Duration{-day, 0, 0}, 0},
		{"one of two is ahead", []time.Duration{day, 0}, 0},
		{"one of two is behind", []time.Duration{-day, 0}, time.Hour},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				first, second, third := startThree()
				<-time.After(time.Hour)
				returning := []*machine{first, second, third}[:len(c.ahead)]
				for i, m := range returning {
					m.ahead.Store(int64(c.ahead[i]))
				}
				restart(returning...)
				expectTime(t, c.behind, returning...)
			})
		})
	}
}

func TestARunningBrokerOutweighsTwoWrongClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		for _, m := range []*machine{b, c} {
			m.ahead.Store(int64(day))
			m.start(three...)
		}
		exchange(b, c)
		exchange(a, b, c)
		expectTime(t, 0, a, b, c)
	})
}

func TestASuspendedBrokerCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		<-time.After(time.Hour)
		a.stood.Store(int64(time.Hour))
		exchange(a, b, c)
		expectTime(t, 0, a, b, c)
	})
}

func TestAResumedBrokerGetsAnAnswerAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		exchange(a, b, c)
		answers := 0
		b.cluster.Announce = func() {
			answers++
			a.Hear("b", b.Reading())
		}
		<-time.After(time.Hour)
		a.stood.Store(int64(time.Hour))
		for range 3 {
			b.Hear("a", a.Reading())
			expectTime(t, 0, a, b)
		}
		if answers != 1 {
			t.Errorf("b has answered %d times, want once", answers)
		}
	})
}

// If the two jumped forward instead, the deadlines that they have begun meanwhile would end early.
func TestAPartitionedBrokerTakesTheTimeOfANewEra(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := startThree()
		<-time.After(time.Hour)
		b.ahead.Store(int64(-day))
		restart(a, b)
		exchange(a, b, c)
		expectTime(t, time.Hour, a, b, c)
	})
}

func TestOlderReleasesVoteWithTheirWallClocks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := &machine{name: "a"}
		a.ahead.Store(int64(day))
		a.start(three...)
		a.Hear("b", Reading{Wall: time.Now().UnixNano()})
		a.Hear("c", Reading{Wall: time.Now().UnixNano()})
		expectTime(t, 0, a)
	})
}

func TestAStepIsRecordedOnceAndIsNoDowntime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{name: "a"}
		m.start("a")
		ctx, stop := context.WithCancel(t.Context())
		go m.Run(ctx)
		<-time.After(time.Minute)
		m.ahead.Store(int64(day))
		<-time.After(time.Minute)
		synctest.Wait()
		atCrash := m.record
		if m.writes != 2 {
			t.Errorf("the record was written %d times, want at the start and after the step", m.writes)
		}
		stop()
		<-time.After(time.Hour)
		synctest.Wait()
		m.record = atCrash
		m.start("a")
		expectTime(t, 0, m)
		if m.Lag() != day {
			t.Errorf("the time is %v behind the date, want a day", m.Lag())
		}
	})
}

func TestAWrongClockIsNamedAndGivesNoDate(t *testing.T) {
	for _, brokers := range []int{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			a, b, c := &machine{name: "a"}, &machine{name: "b"}, &machine{name: "c"}
			all := []*machine{a, b, c}[:brokers]
			restart(all...)
			a.ahead.Store(int64(-day))
			exchange(all...)
			for _, m := range all {
				if !m.Date().Equal(time.Now()) || m.Wrong("a") != -day || m.Wrong("b") != 0 {
					t.Errorf("%s has the date %v, and the errors %v and %v, want only a's clock wrong", m.name, m.Date(), m.Wrong("a"), m.Wrong("b"))
				}
				if log := m.log.String(); strings.Count(log, "broker=") != 1 || !strings.Contains(log, "broker=a") {
					t.Errorf("%s has logged %q, want one line about a", m.name, log)
				}
			}
		})
	}
}

func TestALateReadingIsNoWrongClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := startThree()
		late := b.Reading()
		<-time.After(time.Minute)
		a.Hear("b", late)
		expectTime(t, 0, a)
		if a.Wrong("b") != 0 {
			t.Errorf("b's clock seems %v ahead, want 0", a.Wrong("b"))
		}
	})
}

func TestAMessagesPathNeitherAllocatesNorWrites(t *testing.T) {
	now := time.Now()
	read := func() time.Time { return now }
	c := New(Config{Self: "a", Wall: read, Monotonic: read})
	store := func(Record) error {
		t.Error("the record was written without a step")
		return nil
	}
	c.Resume(Record{}, Cluster{Members: func() []string { return three[:2] }, Store: store})
	c.Hear("b", Reading{Wall: now.UnixNano()})
	g := c.Group(1)
	allocations := testing.AllocsPerRun(100, func() {
		c.RecordStep()
		g.Follow(1, g.Now(0))
		c.Date()
		c.Now()
	})
	if allocations != 0 {
		t.Errorf("got %v allocations, want none", allocations)
	}
}
