package elect

import (
	"testing"
	"time"
)

func TestPartlyUnreachableLeaderTransfersToBetterConnectedBroker(t *testing.T) {
	cases := []struct {
		what   string
		missed map[string]int
		to     string // the new leader, or "" if b2 keeps leadership
	}{
		{"all links work", nil, ""},
		{"one broker cannot reach the leader", map[string]int{"b2": 1}, "b1"},
		{"the leader's link to b1 is cut", map[string]int{"b1": 1, "b2": 1}, "b3"},
		{"all brokers are equally unreachable", map[string]int{"b1": 1, "b2": 1, "b3": 1}, ""},
		{"b3 is the most reachable broker", map[string]int{"b1": 2, "b2": 3, "b3": 1}, "b3"},
		{"no broker can reach a dead mirror", map[string]int{"b1": 2}, ""},
	}
	for _, c := range cases {
		t.Run(c.what, func(t *testing.T) {
			l := newLone(t)
			l.led()
			l.local.Missed = c.missed
			var to []string
			begun := l.now
			for len(to) == 0 && l.now.Sub(begun) < time.Second {
				l.now = l.now.Add(50 * millisecond)
				l.SetState(l.now, l.local)
				to = transfers(l)
			}
			switch {
			case c.to == "" && len(to) > 0:
				t.Errorf("transferred leadership to %v, want no transfer", to)
			case c.to != "" && (len(to) != 1 || to[0] != c.to):
				t.Errorf("transferred leadership to %v, want %s", to, c.to)
			case c.to != "" && l.now.Sub(begun) < missedTime:
				t.Errorf("transferred leadership after %v, want a delay of at least missedTime", l.now.Sub(begun))
			}
		})
	}
}

// Regression test: PassOn chose the first broker in the list, although a fourth broker could not
// reach that broker.
func TestPassOnChoosesBestConnectedBroker(t *testing.T) {
	for _, c := range []struct {
		missed map[string]int
		to     string
	}{{nil, "b3"}, {map[string]int{"b3": 1, "b4": 1}, "b1"}} {
		l := newLone(t)
		l.led()
		l.local.Missed = c.missed
		l.SetState(l.now, l.local)
		l.PassOn(l.now, []string{"b3", "b1"})
		if to := transfers(l); len(to) != 1 || to[0] != c.to {
			t.Errorf("with Missed = %v, leadership went to %v, want %s", c.missed, to, c.to)
		}
	}
}

// Balancing waits for a while after a link recovers, because a lossy link fails again and again.
func TestBalancingSkipsRecentlyUnreachableBroker(t *testing.T) {
	l := newLone(t)
	l.led()
	l.local.Missed = map[string]int{"b1": 1}
	if at, ok := l.lead(time.Minute); ok {
		t.Fatalf("leadership went back to b1 after %v, want no transfer while b3 cannot reach b1", at)
	}
	l.local.Missed = nil
	if at, ok := l.lead(time.Minute); !ok || at < 9*time.Second {
		t.Errorf("leadership went back after %v (transferred: %t), want a transfer after at least 9s", at, ok)
	}
}

// Regression test: after a pause, two brokers passed leadership back and forth every 3 ms.
func TestPartlyUnreachableLeaderKeepsMinimumTenure(t *testing.T) {
	l := newLone(t)
	l.led()
	l.local.Missed = map[string]int{"b2": 1}
	for range 3 {
		if at, ok := l.lead(time.Second); !ok || at < minMissedTenure {
			t.Errorf("handed over after %v (transferred: %t), want a transfer after at least minMissedTenure", at, ok)
		}
		l.local.Role, l.local.Term, l.local.Leader = Follower, l.local.Term+1, "b1"
		l.SetState(l.now, l.local)
		l.now = l.now.Add(3 * millisecond)
		l.local.Role, l.local.Term, l.local.Leader = Leader, l.local.Term+1, "b2"
	}
}
