package elect

import (
	"testing"
	"time"
)

// replaceSilentLeader waits until the mirror opens an election round, and lets another broker win
// the round. It returns how long the mirror has waited.
func (l *lone) replaceSilentLeader(by string) time.Duration {
	begun := l.now
	for l.round == nil {
		l.pass(10 * millisecond)
	}
	l.Beat(l.now, by, Beat{Group: 7, Term: l.leader.term + 1})
	return l.now.Sub(begun)
}

func TestEachUselessChangeOfLeadersDelaysTheNext(t *testing.T) {
	l := newLone(t)
	for i, want := range []time.Duration{300, 600, 900, 900} {
		if got := l.replaceSilentLeader([]string{"b3", "b1"}[i%2]); got != want*millisecond {
			t.Errorf("change %d came after %v of silence, want %v", i+1, got, want*millisecond)
		}
	}
	for range backoffMemory / BeatInterval {
		l.pass(BeatInterval)
		l.Beat(l.now, "b1", Beat{Group: 7, Term: l.leader.term})
	}
	if got := l.replaceSilentLeader("b3"); got != 300*millisecond {
		t.Errorf("after the leader was stable long enough to reset the backoff, a change came after %v of silence, want 300ms", got)
	}
	l.PeerDown(l.now, "b3")
	if l.round == nil {
		t.Error("no round is open after the route to the leader was lost, want one at once despite the backoff")
	}
}

func TestReplacingALostLeaderCausesNoBackoff(t *testing.T) {
	l := newLone(t)
	l.replaceSilentLeader("b3")
	l.PeerDown(l.now, "b1")
	if got := l.replaceSilentLeader("b1"); got != 300*millisecond {
		t.Errorf("the next change came after %v of silence, want 300ms", got)
	}
}
