package log

import "testing"

func TestTheEndOfABacklogSlowsOnlyHeavyAppendsDown(t *testing.T) {
	const backlog = 1 << 30
	l := &Log{options: Options{SlackBytes: defaultSlackBytes}}
	l.mu.catalog = &catalog{segments: []*segment{{live: 1}, {}}, disk: backlog, live: backlog}
	m := newCompactor(l)
	m.followLive(0)
	l.mu.live = 1 << 20
	for _, step := range []struct {
		appended int64
		slowed   bool
	}{{1 << 20, false}, {backlog / 8, false}, {backlog / 4, true}} {
		m.followLive(step.appended)
		if due := m.checkDue(); !due || m.overBound.Load() != step.slowed || m.nearBound.Load() != step.slowed {
			t.Errorf("after %d more bytes: due %t, over the bound %t, near it %t; want due, and the others %t",
				step.appended, due, m.overBound.Load(), m.nearBound.Load(), step.slowed)
		}
	}
}

func TestTheBoundIsTightAgainOnceABacklogIsCompacted(t *testing.T) {
	const backlog = 100 << 30
	l := &Log{options: Options{SlackBytes: defaultSlackBytes}}
	l.mu.catalog = &catalog{segments: []*segment{{live: 1}, {}}, disk: backlog, live: backlog}
	m := newCompactor(l)
	m.followLive(0)
	l.mu.live, l.mu.disk = 1<<20, 2<<20
	m.followLive(0)
	l.mu.disk += 2 * defaultSlackBytes
	m.followLive(2 * defaultSlackBytes)
	if !m.checkDue() || !m.overBound.Load() {
		t.Error("appends of twice the slack are not slowed down, want them to be")
	}
}
