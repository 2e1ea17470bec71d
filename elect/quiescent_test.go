package elect

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/entry"
)

// quiet is the beat in which b1 reports that group 7 is quiescent (idle). The group's last entry has
// term 1 and index 100.
var quiet = Beat{Group: 7, Term: 1, Position: entry.Position{Term: 1, Index: 100}, Quiescent: true}

func TestBeatsOfQuiescentGroups(t *testing.T) {
	b := NewBeater(0)
	b.Lead(start, Beat{Group: 7, Term: 1, Position: quiet.Position})
	b.Lead(start, Beat{Group: 9, Term: 4})
	b.Quiesce(start, 8, true) // Another broker leads group 8.
	plain, _ := b.Make(start, time.Time{}, nil)
	if plain[1] != kindBeats || b.Quiescent() {
		t.Errorf("the datagram is % x, want plain beats while no group is quiescent", plain)
	}
	b.Quiesce(start, 7, true)
	now := start
	pass := func() (datagram []byte, any bool) {
		for range DefaultHang/BeatInterval + 1 {
			now = now.Add(BeatInterval)
			datagram, any = b.Make(now, time.Time{}, nil)
		}
		return datagram, any
	}
	datagram, _ := pass() // Group 7 is quiescent, and the loop of group 9 hangs.
	if got := beatsOf(t, datagram); !IsBeats(datagram) || !reflect.DeepEqual(got, []Beat{quiet}) || b.Quiescent() {
		t.Errorf("the beats are %+v; want only the beat of group 7, and want Beater.Quiescent to be false", got)
	}
	b.Quiesce(now, 7, false)
	if _, any := pass(); any {
		t.Error("Make returned beats, want none: group 7 is no longer quiescent, and its loop hangs")
	}
}

// A Watch reports a silent leader before the elector's timeout expires, and raises no false alarms.
func TestWatchReportsGroupsWithSilentLeaders(t *testing.T) {
	other := Beat{Group: 3, Term: 1, Quiescent: true}
	for name, c := range map[string]struct {
		beats  func(w *Watch, now time.Time)
		pause  time.Duration // how long this broker is paused at the end
		silent []entry.GroupID
		heard  bool
	}{
		"both leaders beat":       {beats: func(w *Watch, now time.Time) { w.Heard(now, "b1", quiet); w.Heard(now, "b3", other) }, heard: true},
		"one leader is silent":    {beats: func(w *Watch, now time.Time) { w.Heard(now, "b3", other) }, silent: []entry.GroupID{7}, heard: true},
		"both leaders are silent": {beats: func(*Watch, time.Time) {}, silent: []entry.GroupID{3, 7}, heard: true},
		"this broker was paused":  {beats: func(*Watch, time.Time) {}, pause: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			var w Watch
			now := start
			w.Silent(now)
			w.Add(now, "b1", quiet)
			w.Add(now, "b3", other)
			var silent []entry.GroupID
			for range 3 {
				now = now.Add(BeatInterval)
				if c.pause > 0 {
					continue
				}
				c.beats(&w, now)
				silent = w.Silent(now)
			}
			if len(silent) > 0 {
				t.Fatalf("groups %v are silent after %v, want none yet", silent, now.Sub(start))
			}
			now = now.Add(BeatInterval + c.pause)
			c.beats(&w, now)
			if _, heard := w.Remove(now, 7); heard != c.heard {
				t.Errorf("Remove returned known = %t, want %t", heard, c.heard)
			}
			w.Add(start, "b1", quiet)
			c.beats(&w, now)
			if silent = w.Silent(now); !slices.Equal(silent, c.silent) {
				t.Errorf("the silent groups are %v, want %v", silent, c.silent)
			}
			if now.Sub(start) >= 300*time.Millisecond && c.pause == 0 {
				t.Errorf("detecting the silence took %v, want less than 300ms", now.Sub(start))
			}
		})
	}
}

func TestWatchDetectsChangedBeats(t *testing.T) {
	var w Watch
	w.Silent(start)
	w.Add(start, "b1", quiet)
	next, busy := quiet, quiet
	next.Position.Index++
	busy.Quiescent = false
	for name, c := range map[string]struct {
		from string
		beat Beat
		old  bool
	}{
		"the same beat": {"b1", quiet, true}, "another leader": {"b3", quiet, false}, "another position": {"b1", next, false},
		"no longer quiescent": {"b1", busy, false}, "another group": {"b1", Beat{Group: 8, Quiescent: true}, false},
	} {
		if got := w.Heard(start, c.from, c.beat); got != c.old {
			t.Errorf("%s: Heard() = %t, want %t", name, got, c.old)
		}
	}
}

func TestWhenAMirrorMayQuiesce(t *testing.T) {
	l := newLone(t)
	if l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is true although the leader is active")
	}
	behind := quiet
	behind.Position.Index++
	for _, c := range []struct {
		beat Beat
		want bool
	}{{behind, false}, {quiet, true}} {
		l.Beat(l.now, "b1", c.beat)
		if l.MayQuiesce(l.now) != c.want {
			t.Errorf("with the mirror at position %v and the leader at %v, MayQuiesce() = %t, want %t", l.local.Last, c.beat.Position, !c.want, c.want)
		}
	}
	l.Receive(l.now, "b3", Message{Kind: Stopping, Group: 7})
	l.PeerDown(l.now, "b1")
	if l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is true although the leader is lost")
	}
}

// Regression: a broker that was being removed waited for ever for a lost leader, and refused that
// leader its vote after a restart. In a cluster of two, nobody could lead.
func TestOnlyAVoterDisablesRaftsTimeoutForAQuiescentLeader(t *testing.T) {
	l := newLone(t)
	l.Beat(l.now, "b1", quiet)
	if !l.DisablesElectionTimeout() {
		t.Error("a voter keeps raft's timeout, although the leader sends raft no heartbeats")
	}
	if err := l.SetVoters(l.now, []string{"b1", "removed"}); err != nil {
		t.Fatal(err)
	}
	if l.DisablesElectionTimeout() {
		t.Error("a removed broker would never forget its leader")
	}
}

// A leader's silence counts from its last beat, even if only the Watch received that beat.
func TestResumedMirrorDetectsSilentLeaderOnTime(t *testing.T) {
	l := newLone(t)
	l.Beat(l.now, "b1", quiet)
	l.now = l.now.Add(time.Hour)
	l.Resume(l.now, l.now.Add(-200*time.Millisecond))
	if _, sent := l.pass(90 * time.Millisecond); len(sent) > 0 {
		t.Errorf("the mirror sent %+v after 290 ms, want no election round yet", sent)
	}
	if _, sent := l.pass(20 * time.Millisecond); len(sent) == 0 {
		t.Error("the mirror opened no election round after 310 ms")
	}
}

func TestWhenALeaderMayQuiesce(t *testing.T) {
	l := newLone(t)
	l.led()
	l.lead(promotionWait)
	if !l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is false although the transfer to b1 is not due yet")
	}
	l.now = l.now.Add(l.config.Timing.BalanceCooldown)
	l.Resume(l.now, l.now)
	l.SetState(l.now, l.local)
	if l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is true although the transfer to b1 is due")
	}
	l.PeerDown(l.now, "b1")
	l.take()
	l.lead(2 * transferReasonTTL) // b1 was offered leadership and did not take it.
	if !l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is false although no transfer is due")
	}
	l.HandOver(l.now)
	if l.MayQuiesce(l.now) {
		t.Error("MayQuiesce is true although the broker is stopping")
	}
}
