package backbone

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport/proxy"
	"github.com/mirrormq/mirrormq/internal/testsupport/wait"
)

func TestPathUsesARelayWhileTheDirectRouteIsCut(t *testing.T) {
	type step struct {
		ms   int
		via  uint8 // the broker that relayed the hello, or noHello if no hello arrives
		both bool  // the hello says that the peer hears this broker directly
		want uint8
	}
	const noHello = noDetour + 1
	for name, steps := range map[string][]step{
		"no direct hello arrives at the start":   {{500, noHello, false, noDetour}, {1900, 2, false, noDetour}},
		"the direct route works":                 {{2000, noDetour, true, noDetour}, {2300, noHello, false, noDetour}},
		"the route is cut and there is no relay": {{2000, noDetour, true, noDetour}, {2301, noHello, false, noDetour}},
		"the route is cut and there is a relay":  {{2000, noDetour, true, noDetour}, {2250, 3, false, noDetour}, {2301, noHello, false, noDetour}, {2450, noHello, false, 3}},
		"the peer was paused":                    {{2000, noDetour, true, noDetour}, {2500, 3, false, noDetour}, {2501, noDetour, false, noDetour}, {2600, 3, false, noDetour}, {2601, noDetour, true, noDetour}, {2801, 3, true, noDetour}},
		"the route is cut in one direction":      {{2000, noDetour, true, noDetour}, {2200, noDetour, false, noDetour}, {2310, 3, false, noDetour}, {2510, 3, false, 3}},
		"the first relay is lost":                {{2200, 3, false, noDetour}, {2400, 3, false, 3}, {2600, 4, false, 3}, {2701, noHello, false, 4}, {4000, noHello, false, 4}},
		"the route recovers briefly":             {{2200, 3, false, noDetour}, {2400, 3, false, 3}, {2500, noDetour, true, 3}, {2700, 3, false, 3}, {2900, 3, false, 3}, {3100, noDetour, true, 3}},
		"the relay is lost as the route recovers": {
			{2200, 3, false, noDetour}, {2400, 3, false, 3}, {2500, noDetour, true, 3}, {2700, noDetour, true, 3}, {2701, noHello, false, noDetour},
		},
		"the route stays recovered": {
			{2200, 3, false, noDetour}, {2400, 3, false, 3}, {2500, noDetour, true, 3}, {2690, 3, true, 3}, {2750, noDetour, true, 3}, {2980, 3, true, 3}, {3000, noDetour, true, 3}, {3250, 3, true, 3},
			{3290, noDetour, true, 3}, {3501, noDetour, true, noDetour},
		},
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			w := newPath(began)
			for k, s := range steps {
				now := began.Add(time.Duration(s.ms) * time.Millisecond)
				if s.via != noHello {
					w.hello(now, s.via, s.both)
				}
				if got := w.choose(now); got != s.want {
					t.Fatalf("step %d: the relay is %d, want %d", k, got, s.want)
				}
			}
		})
	}
}

func TestBothEndsSettleOnTheOnlyRelayAmongMany(t *testing.T) {
	const working = 9
	now := time.Now()
	ends := [2]*peerPath{newPath(now.Add(-firstDetourAfter)), newPath(now.Add(-firstDetourAfter))}
	candidates := [2][]uint8{{2, 3, 4, 5, 6, 7, 8, working}, {10, 11, 12, 13, working, 14, 15, 16, 17, 18}}
	for round := range 20 {
		now = now.Add(helloEvery)
		for i, w := range ends {
			relays := w.relays(now, candidates[i])
			arrives := slices.Contains(relays, working)
			if arrives {
				ends[1-i].hello(now, working, false)
			}
			via := w.choose(now)
			if len(relays) > maxRelays || (round >= 5 && (!arrives || via != working)) {
				t.Fatalf("round %d: end %d greets through %v and uses %d; want few relays, and soon %d", round, i, relays, via, working)
			}
		}
	}
}

func TestTrafficResumesOnADetourAfterACut(t *testing.T) {
	t.Parallel()
	for name, mode := range map[string]proxy.Mode{"closed": proxy.Broken, "silent": proxy.Drops} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newCluster(t, 3, func(config *Config) { config.Detours = func() bool { return true } })
			w := c.wire()
			c.startAll()
			b1, b2 := c.live["b1"], c.live["b2"]
			cut, downsBefore := time.Now(), b1.count("down", "b2")+b2.count("down", "b1")
			w.between("b1", "b2", mode)
			b1.awaitDetour(t, "b2")
			b2.awaitDetour(t, "b1")
			b1.awaitOpen(t, Gateway, "b2")
			b2.awaitOpen(t, Gateway, "b1")
			t.Logf("traffic resumed after %v", time.Since(cut))
			// Each hello that was on its way at the cut may bring the peer up once more. Relayed hellos must
			// not, or there are hundreds: see TestAPeerBehindACutStaysDownUntilTheDetourIsInUse.
			if n := b1.count("down", "b2") + b2.count("down", "b1") - downsBefore; n > 20 {
				t.Errorf("the cut caused %d calls of PeerDown, want only a few", n)
			}

			// Send a message larger than one frame to both peers at once.
			large := bytes.Repeat([]byte("0123456789abcdef"), 100<<10/16)
			b3, before, downs := c.live["b3"], b2.count("message", "b1"), b1.count("down", "b2")
			broken2, broken3 := b1.count("broken", "b2"), b1.count("broken", "b3")
			for k := range 50 {
				b1.sendAll(t, Gateway, []string{"b2", "b3"}, fmt.Appendf(nil, "%d ", k), large)
			}
			b1.awaitArrival(t, b2, before+50, broken2)
			b1.awaitArrival(t, b3, 50, broken3)
			broken1 := b2.count("broken", "b1")
			b2.sendAll(t, Gateway, []string{"b1"}, []byte("back"))
			b2.awaitArrival(t, b1, 1, broken1)
			if got := b1.count("down", "b2"); got != downs || b1.b.Heard("b2").Before(cut) {
				t.Errorf("PeerDown calls for b2 went from %d to %d, and b2 was last heard %v after the cut; want no new call, and b2 heard since the cut", downs, got, b1.b.Heard("b2").Sub(cut))
			}

			w.between("b1", "b2", proxy.Passes)
			b1.awaitDirect(t, "b2")
			b2.awaitDirect(t, "b1")
			c.awaitMesh()
			arrived, broken2 := b2.count("message", "b1"), b1.count("broken", "b2")
			b1.sendAll(t, Gateway, []string{"b2"}, []byte("again"))
			b1.awaitArrival(t, b2, arrived+1, broken2)
		})
	}
}

// sendAll sends a message to several brokers. It retries each lane until the lane has room. On a busy
// machine a peer may be down for a moment while its routes are rebuilt.
func (r *recorder) sendAll(t testing.TB, class Class, to []string, message ...[]byte) {
	t.Helper()
	wait.Until(t, "room on the links", func() error {
		var refused *SendError
		err := r.b.SendLane(class, to, message...)
		if err != nil && !errors.As(err, &refused) {
			t.Fatalf("SendLane returned %v, want nil or a *SendError", err)
		}
		to = nil
		if refused != nil {
			for _, refusal := range refused.Refusals {
				if !errors.Is(refusal.Err, ErrFull) && !errors.Is(refusal.Err, ErrDown) {
					t.Fatalf("SendLane returned %v, want only refusals with ErrFull or ErrDown", err)
				}
				to = append(to, refusal.To)
			}
		}
		return err
	})
}

// awaitArrival waits until the receiver has the given total of messages from r. On a busy machine the
// path may change again, and some messages may be lost. In that case r sees LaneBroken and sends
// replacements. The argument broken is the number of LaneBroken calls before the messages were sent.
func (r *recorder) awaitArrival(t testing.TB, to *recorder, messages, broken int) {
	t.Helper()
	self, name := r.b.config.Name, to.b.config.Name
	wait.Until(t, fmt.Sprintf("%d messages from %s at %s", messages, self, name), func() error {
		if now := r.count("broken", name); now > broken {
			broken = now
			for range messages - to.count("message", self) {
				r.sendAll(t, Gateway, []string{name}, []byte("again"))
			}
		}
		if got := to.count("message", self); got < messages {
			return fmt.Errorf("%d have arrived", got)
		}
		return nil
	})
}

func (r *recorder) awaitDetour(t testing.TB, to string) { t.Helper(); r.awaitPath(t, to, true) }

func (r *recorder) awaitDirect(t testing.TB, to string) { t.Helper(); r.awaitPath(t, to, false) }

func (r *recorder) awaitPath(t testing.TB, to string, detour bool) {
	t.Helper()
	r.await(t, fmt.Sprintf("the path to %s (detour: %t)", to, detour), func() bool { return r.b.Detour(to) != "" == detour })
}

func TestLateHellosOnABusyMachineCauseNoDetour(t *testing.T) {
	paused := time.Now()
	w := newPath(paused.Add(-time.Minute))
	w.pause(paused, lateAfter)
	for since := time.Duration(0); since <= busyProvedAfter; since += helloEvery {
		w.hello(paused.Add(since), 3, false)
		if got, want := w.choose(paused.Add(since)) == 3, since == busyProvedAfter; got != want {
			t.Fatalf("%v after a pause, the path uses the detour: got %v, want %v", since, got, want)
		}
	}
}

func TestPausesDoNotRestartTheProofOfADetour(t *testing.T) {
	const pause = time.Second
	for _, helloFirst := range []bool{false, true} { // After a pause, a hello may be handled before the tick.
		now := time.Now()
		w := newPath(now.Add(-time.Minute))
		for ran := time.Duration(0); ran <= busyProvedAfter; ran += helloEvery {
			now = now.Add(helloEvery + pause)
			if helloFirst {
				w.hello(now, 3, false)
			}
			w.pause(now, pause)
			w.hello(now, 3, false)
			if got, want := w.choose(now) == 3, ran == busyProvedAfter; got != want {
				t.Fatalf("after running for %v between pauses, the path uses the detour: got %v, want %v", ran, got, want)
			}
		}
	}
}

func TestAPeerBehindACutStaysDownUntilTheDetourIsInUse(t *testing.T) {
	r := newRecorder()
	config := newCluster(t, 3, nil).configs["b1"]
	config.Handler, config.Detours = r, func() bool { return true }
	b := newBackbone(config.withDefaults())
	m, cut := newMembership(b), time.Now().Add(firstDetourAfter)
	hello := event{kind: eventHello, peer: 1, epoch: 7, heard: b.epoch, pair: b.roster().pairs[1], direct: true, via: noDetour}
	m.handle(hello, cut)
	hello.direct, hello.via = false, 2
	for since := time.Duration(0); since <= provedAfter; since += provedAfter / 10 {
		now := cut.Add(2*detourAfter + since)
		m.handle(event{kind: eventUnreachable, peer: 1}, now)
		m.handle(hello, now)
	}
	if downs, ups, relay := r.count("down", "b2"), r.count("up", "b2"), b.Detour("b2"); downs != 1 || ups != 2 || relay != "b3" {
		t.Errorf("b2 went down %d times, came up %d times and has the relay %q; want 1, 2 and b3", downs, ups, relay)
	}
	m.remove("b3")
	m.handle(hello, cut.Add(time.Second))
	if b.detours.has(1) {
		t.Error("a removed broker is the relay again, want no detour")
	}
}

// A peer that is down loses its clients' unacked messages, so a cut link must not take it down.
func TestALostRouteTakesAPeerDownUnlessARelayReachesIt(t *testing.T) {
	type hello struct {
		ms  int // since the last mutual hello
		via uint8
	}
	for name, c := range map[string]struct {
		hellos []hello
		lostMs int
		relay  string // empty if the peer must be down
	}{
		"it has crashed":                       {nil, 50, ""},
		"it has been silent":                   {nil, 900, ""},
		"it has crashed after a relayed hello": {[]hello{{10, 2}}, 50, ""},
		"it has crashed after a pause":         {[]hello{{800, 2}, {810, noDetour}}, 900, ""},
		"a relay reaches it":                   {[]hello{{400, 2}, {1500, 2}}, 1550, "b3"},
		"the relay is late":                    {[]hello{{400, 2}}, 1550, "b3"},
		"two relays are late":                  {[]hello{{400, 2}, {500, 3}}, 1550, "b4"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRecorder()
			config := newCluster(t, 4, nil).configs["b1"]
			config.Handler, config.Detours = r, func() bool { return true }
			b := newBackbone(config.withDefaults())
			m, began := newMembership(b), time.Now().Add(firstDetourAfter)
			at := func(ms int) time.Time { return began.Add(time.Duration(ms) * time.Millisecond) }
			m.markBusy(began)
			for _, h := range append([]hello{{0, noDetour}}, c.hellos...) {
				m.handle(event{
					kind: eventHello, peer: 1, epoch: 7, heard: b.epoch, pair: b.roster().pairs[1],
					direct: h.via == noDetour, via: h.via,
				}, at(h.ms))
			}
			m.handle(event{kind: eventUnreachable, peer: 1}, at(c.lostMs))
			isDown, relay := r.count("down", "b2") > 0, b.Detour("b2")
			if wantDown := c.relay == ""; isDown != wantDown || relay != c.relay {
				t.Errorf("b2 is down: %t, and has the relay %q; want %t and %q", isDown, relay, wantDown, c.relay)
			}
		})
	}
}
