package bus

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/simulation/world"
	"github.com/mirrormq/mirrormq/internal/backbone"
)

// playQuiet plays brokers that watch only b1, so that b2 and b3 are a quiet pair. Once the flag is set,
// b2 watches b3 too.
func playQuiet(t *testing.T, test func(r *rig, watchesB3 *atomic.Bool)) {
	var watchesB3 atomic.Bool
	world.Run(t, 1, func(w *world.World) {
		r := &rig{World: w, t: t, bus: New(w), detours: true}
		r.configure = func(c *backbone.Config) {
			c.Beat = func() []byte { return []byte("beat") }
			c.Watched = func() ([]string, bool) {
				if c.Name == "b2" && watchesB3.Load() {
					return founders, true
				}
				return []string{"b1"}, true
			}
		}
		r.startFounders()
		r.awaitQuiet()
		test(r, &watchesB3)
	})
}

// beatsAtB2 waits for some time, and counts a peer's hellos meanwhile.
func (r *rig) beatsAtB2(from string, during time.Duration) int {
	before := len(r.b2.seen("datagram " + from))
	<-time.After(during)
	return len(r.b2.seen("datagram "+from)) - before
}

func (r *rig) awaitQuiet() {
	r.await("a quiet pair", func() bool { return r.beatsAtB2("b3", 330*time.Millisecond) == 0 })
}

func TestAPairIsQuietUnlessOneEndWatchesTheOther(t *testing.T) {
	playQuiet(t, func(r *rig, watchesB3 *atomic.Bool) {
		r.send(r.b2, "no reason for an alert", "b3")
		if got := r.beatsAtB2("b3", 6*time.Second); got != 3 {
			t.Errorf("the quiet peer sent %d hellos in 6 s, want 3", got)
		}
		if !r.in(r.b2, func(n *backbone.Backbone) bool { return time.Since(n.Heard("b3")) == 0 }) {
			t.Error("the quiet peer counts as silent, want it heard")
		}
		watchesB3.Store(true)
		if got := r.beatsAtB2("b3", time.Second); got < 8 {
			t.Errorf("the watched peer sent %d hellos in 1 s, want at least 8", got)
		}
		r.expect(r.b2, "down")
		r.expect(r.b2, "broken")
	})
}

func TestAQuietPeerIsLostAsEarlyAsAWatchedOne(t *testing.T) {
	for name, fault := range map[string]func(*rig){
		"it freezes": func(r *rig) { r.b3.Pause() },
		"it is partitioned with its watcher": func(r *rig) {
			r.Cut(hostOf("b2"), hostOf("b1"))
			r.Cut(hostOf("b2"), hostOf("b3"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			playQuiet(t, func(r *rig, _ *atomic.Bool) {
				fault(r)
				if took := r.awaitEvents(r.b2, "down b3", 1); took < 900*time.Millisecond || took > 1110*time.Millisecond {
					t.Errorf("the peer went down after %v, want a second, give or take a tick", took)
				}
				r.b3.Resume()
			})
		})
	}
}

func TestAnAlertTakesNoLivingPeerDown(t *testing.T) {
	playQuiet(t, func(r *rig, _ *atomic.Bool) {
		r.await("more silence than a watched peer may have", func() bool { return r.beatsAtB2("b3", 1100*time.Millisecond) == 0 })
		r.b1.Pause()
		r.awaitEvents(r.b2, "down b1", 1)
		r.b1.Resume()
		r.awaitQuiet()
		r.expect(r.b2, "down b3")
		r.expect(r.b3, "down b2")
	})
}

// An idle pair's time depends on when its next hello was due, which takes up to 2 s. That hello is overdue
// after 250 ms, and a relay is proved after 200 ms more. The rest of the bound is for ticks and relayed hellos.
func TestAQuietPairFindsADetour(t *testing.T) {
	for name, c := range map[string]struct {
		sends  bool
		within time.Duration
	}{"in use": {true, 700 * time.Millisecond}, "idle": {false, 2900 * time.Millisecond}} {
		t.Run(name, func(t *testing.T) {
			playQuiet(t, func(r *rig, _ *atomic.Bool) {
				cut := r.Now()
				r.Cut(hostOf("b2"), hostOf("b3"))
				if c.sends {
					r.send(r.b2, "stalled", "b3")
				}
				r.awaitIn(r.b2, "a detour", func(n *backbone.Backbone) bool { return n.Detour("b3") == "b1" })
				r.awaitIn(r.b3, "a detour", func(n *backbone.Backbone) bool { return n.Detour("b2") == "b1" })
				if took := r.Now() - cut; took > c.within {
					t.Errorf("the detour took %v, want at most %v", took, c.within)
				}
			})
		})
	}
}
