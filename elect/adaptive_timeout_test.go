package elect

import (
	"testing"
	"time"
)

func TestTimeoutsAdaptToLateBeats(t *testing.T) {
	const silence = 300 * time.Millisecond
	var p adaptiveTimeout
	want := func(what string, least, most time.Duration) {
		t.Helper()
		if got := p.adapt(silence); got < least || got > most {
			t.Errorf("%s: the timeout is %v, want %v to %v", what, got, least, most)
		}
	}
	want("before any beat", silence, silence)
	for range 100 {
		p.observe(BeatInterval, silence)
	}
	want("after punctual beats", silence, silence)
	p.observe(200*time.Millisecond, silence)
	want("after a late beat", 600*time.Millisecond, 600*time.Millisecond)
	p.observe(BeatInterval, silence)
	want("one beat after the late beat", 590*time.Millisecond, 600*time.Millisecond)
	p.observe(time.Hour, silence)
	want("after a long pause", 3*silence, 3*silence)
	for range int(2 * gapMemory / BeatInterval) {
		p.observe(BeatInterval, silence)
	}
	want("long after the pause", silence, silence)
	p.observe(-time.Second, silence)
	want("after the clock stepped back", silence, silence)
}

func TestAnOutageDoesNotLengthenTheNextTimeout(t *testing.T) {
	l := newLone(t)
	l.PeerDown(l.now, "b1")
	l.pass(time.Second)
	l.PeerUp(l.now, "b1")
	l.Beat(l.now, "b1", Beat{Group: 7, Term: 1})
	if round := l.Status().Round; round != 0 {
		t.Fatalf("round %d is open, although the leader is back", round)
	}
	l.pass(l.config.Timing.LeaderTimeout)
	if l.Status().Round == 0 {
		t.Error("no round is open after the usual timeout")
	}
}
