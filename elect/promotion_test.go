package elect

import (
	"testing"
	"time"
)

func TestAMirrorKnowsHowLongAPausedLeaderWasMissing(t *testing.T) {
	const pause, reported = 5 * time.Second, 300 * millisecond
	for successor, want := range map[string]time.Duration{"b1": pause, "b3": reported} {
		for _, beatsFirst := range []bool{true, false} {
			l := newLone(t)
			l.pass(pause)
			if beatsFirst {
				l.Beat(l.now, successor, Beat{Group: 7, Term: 9})
			}
			report := Promotion{Group: 7, From: "b1", To: successor, Term: 9, Reason: Silent, Leaderless: reported}
			l.Receive(l.now, successor, Message{Kind: Elected, Group: 7, Term: 9, Reason: Silent, Name: successor, Promotion: &report})
			var got time.Duration
			for _, a := range l.Actions(nil) {
				if a.Kind == Promoted {
					got = a.Promotion.Leaderless
				}
			}
			if got != want {
				t.Errorf("%s succeeds b1, and beats first: %t; the group had no leader for %v, want %v", successor, beatsFirst, got, want)
			}
		}
	}
}
