package operations

import "testing"

func TestQueueStateDependsOnLeaderAndMajority(t *testing.T) {
	three := []string{"b1", "b2", "b3"}
	for _, c := range []struct {
		what           string
		leader         string
		Layout, living []string
		want           string
	}{
		{"all brokers are up", "b2", three, three, "running"},
		{"the leader was just lost", "b2", three, []string{"b1", "b3"}, "down"},
		{"only one mirror is up", "b2", three, []string{"b1"}, "minority"},
		{"only the leader is up", "b1", three, []string{"b1"}, "minority"},
		{"no leader is known yet", "", three, three, "down"},
		{"an in-memory queue whose broker is down", "b2", []string{"b2"}, []string{"b1", "b3"}, "down"},
		{"a standalone broker", "b1", []string{"b1"}, []string{"b1"}, "running"},
	} {
		if got := stateOf(c.leader, c.Layout, c.living); got != c.want {
			t.Errorf("%s: the state is %s, want %s", c.what, got, c.want)
		}
	}
}

func TestLagIsNeverBelowZero(t *testing.T) {
	if lag(5, 8) != 3 || lag(8, 5) != 0 || lag(5, 5) != 0 {
		t.Error("want lag(5, 8) = 3, and lag(8, 5) = lag(5, 5) = 0")
	}
}
