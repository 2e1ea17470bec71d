package peers

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/broker/internal/node/lanes"
	"github.com/mirrormq/mirrormq/broker/internal/node/placement"
	"github.com/mirrormq/mirrormq/elect"
	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

// tick calls Tick on every broker of the network, once per beat interval, for the duration d.
func (n testNetwork) tick(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); <-time.After(elect.BeatInterval) {
		for _, b := range n {
			b.Tick(time.Now())
		}
	}
}

func (n testNetwork) want(t *testing.T, missed map[string]int) {
	t.Helper()
	for name, b := range n {
		if got := b.Missed(); !maps.Equal(got, missed) {
			t.Errorf("%s reports these brokers as missed (unreachable from other brokers): %v, want %v", name, got, missed)
		}
	}
}

func TestThirdBrokerRelaysBrokenRouteReports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		n["b1"].meet("b2", "b3")
		n["b2"].meet("b1")
		n["b3"].meet("b1")
		n.tick(meetTime - elect.BeatInterval)
		n.want(t, nil)
		n.tick(missAfter)
		n.want(t, map[string]int{"b2": 1, "b3": 1})
		if !n["b2"].Lives("b3") || !n["b3"].Lives("b2") {
			t.Error("b2 and b3 consider each other dead, want both alive: only their link is cut")
		}
		n["b2"].meet("b3")
		n["b3"].meet("b2")
		n.tick(3 * missedLifetime)
		n.want(t, nil)
	})
}

// The broker at one end of a broken route notices the break first. It must not transfer leadership to the
// broker at the other end.
func TestALinkIsCutForBothEndsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		for name := range n {
			n[name].meet(slices.DeleteFunc([]string{"b1", "b2", "b3"}, func(other string) bool { return other == name })...)
		}
		n.tick(meetTime + missAfter)
		n["b2"].peers.Down("b3")
		n.tick(3 * elect.BeatInterval)
		n.want(t, map[string]int{"b2": 1, "b3": 1})
	})
}

func TestDeadBrokerDoesNotCountAsLiving(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		n["b1"].meet("b2")
		n["b2"].meet("b1")
		delete(n, "b3")
		n.tick(meetTime + missAfter)
		n.want(t, map[string]int{"b3": 2})
		if n["b1"].Lives("b3") {
			t.Error("Lives(b3) = true, want false because b3 is dead")
		}
	})
}

// A restarted broker connects to its peers one by one. That must not look like a broken route.
func TestStartingBrokerIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		n["b1"].meet("b2")
		n["b2"].meet("b1")
		b3 := n["b3"]
		delete(n, "b3")
		n.tick(2 * meetTime)
		n["b3"] = b3
		n["b3"].meet("b2")
		n["b2"].meet("b3")
		for range 10 {
			n.tick(meetTime / 15)
			if missed := n["b1"].Missed()["b1"] + n["b2"].Missed()["b1"]; missed > 0 {
				t.Fatal("b1 is reported as missed, although the only cause is that it has not connected to b3 yet")
			}
		}
	})
}

// After a pause, a broker does not yet know which peers it can't reach. The broker must not report a
// dead peer as alive.
func TestDeadPeerIsNotReportedAliveAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		n["b1"].meet("b2")
		n["b2"].meet("b1")
		delete(n, "b3")
		n.tick(meetTime + missAfter)
		<-time.After(2 * pauseThreshold)
		for range 2 * missAfter / elect.BeatInterval {
			n["b1"].Tick(time.Now())
			for name, b := range n {
				if missed := b.Missed(); missed["b1"]+missed["b2"] > 0 {
					t.Fatalf("%s reports the missed brokers %v, want neither b1 nor b2", name, missed)
				}
			}
			n["b2"].Tick(time.Now())
			<-time.After(elect.BeatInterval)
		}
	})
}

// When a broker dies, the other brokers don't all notice it at the same time.
func TestFirstBrokerToNoticeADeadPeerIsNotMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		for name := range n {
			n[name].meet(slices.DeleteFunc([]string{"b1", "b2", "b3"}, func(other string) bool { return other == name })...)
		}
		n.tick(meetTime + missAfter)
		tick := func(times int) { // b3 is silent.
			for range times {
				n["b1"].Tick(time.Now())
				n["b2"].Tick(time.Now())
				<-time.After(elect.BeatInterval)
			}
		}
		n["b1"].peers.Down("b3")
		tick(2)
		n["b2"].peers.Down("b3")
		since := time.Now()
		for tick(2); time.Since(since) < time.Second; tick(1) {
			if missed := n["b1"].Missed(); missed["b1"] > 0 {
				t.Errorf("all brokers noticed b3's death %v ago, and Missed = %v; want b1 not missed", time.Since(since), missed)
			}
		}
	})
}

// silentBackbone reports its peers as connected, but never receives anything from them.
type silentBackbone struct{ lanes.Backbone }

func (silentBackbone) Heard(string) time.Time { return time.Time{} }

func TestABusyBrokerMissesOnlyBrokersThatAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		b := n["b1"]
		b.meet("b2")
		b.lanes.Use(silentBackbone{b.lanes.Backbone()})
		n.tick(meetTime)
		<-time.After(2 * pauseThreshold)
		n.tick(2 * missAfter)
		if silent, down := b.misses(time.Now(), "b2"), b.misses(time.Now(), "b3"); silent || !down {
			t.Errorf("misses = %v for a silent broker and %v for a broker that is down, want false and true", silent, down)
		}
		n.tick(busyFor)
		if !b.misses(time.Now(), "b2") {
			t.Error("long after the pause, misses = false for the silent broker, want true")
		}
	})
}

// frozenPeer is a backbone that doesn't hear b3 for a while, unless b3 is quiet and so counts as heard.
type frozenPeer struct {
	lanes.Backbone
	from, until time.Time
	quiet       bool
}

func (f frozenPeer) IsQuiet(name string) bool { return f.quiet && name == "b3" }

func (f frozenPeer) Heard(name string) time.Time {
	if name == "b3" && !f.quiet && time.Now().Before(f.until) {
		return f.from
	}
	return time.Now()
}

// A healthy broker that counts as missed gives up its groups, and each such change lengthens the next timeout.
func TestAFrozenBrokerMakesNoOtherCountAsMissed(t *testing.T) {
	for name, b1 := range map[string]struct {
		busy  time.Duration
		later time.Duration // by how much b1's last frame from b3 follows b2's
		quiet bool
	}{
		"all miss it":          {},
		"one is busy":          {busy: busyFor},
		"one is quiet":         {quiet: true},
		"one nearly misses it": {later: 3 * elect.BeatInterval},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				all := startNetwork(t, "b1", "b2", "b3")
				n := testNetwork{"b1": all["b1"], "b2": all["b2"]}
				n["b1"].meet("b2", "b3")
				n["b2"].meet("b1", "b3")
				n.tick(meetTime + missAfter)
				n["b1"].busyUntil = time.Now().Add(b1.busy)
				thaw := time.Now().Add(missAfter + 3*elect.BeatInterval)
				n["b1"].lanes.Use(frozenPeer{n["b1"].lanes.Backbone(), time.Now().Add(b1.later), thaw, b1.quiet})
				n["b2"].lanes.Use(frozenPeer{n["b2"].lanes.Backbone(), time.Now(), thaw, false})
				everMissed := map[string]int{}
				for time.Since(thaw) < 2*meetTime {
					n.tick(elect.BeatInterval)
					for _, b := range n {
						maps.Copy(everMissed, b.Missed())
					}
				}
				if got := slices.Sorted(maps.Keys(everMissed)); !slices.Equal(got, []string{"b3"}) {
					t.Errorf("%v counted as missed, want only b3", got)
				}
			})
		})
	}
}

func TestAThawedBrokerGetsTimeToConnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := startNetwork(t, "b1", "b2", "b3")
		b := n["b1"]
		b.meet("b2", "b3")
		n.tick(meetTime)
		<-time.After(2 * meetTime)
		b.peers.Down("b3")
		n.tick(meetTime - missAfter)
		early := b.misses(time.Now(), "b3")
		n.tick(2 * missAfter)
		if late := b.misses(time.Now(), "b3"); early || !late {
			t.Errorf("misses = %v before meetTime and %v after it, want false and true", early, late)
		}
	})
}

// Once a broker has left, broker numbers are no longer indexes into the list of names.
func TestBrokenRouteReportsUseBrokerNumbers(t *testing.T) {
	n := startNetwork(t, "b1", "b2", "b3", "b4")
	b2 := n["b2"]
	members := b2.layout.Members().NextVersion()
	members.Named("b1").State = memberlist.Removed
	b2.layout.Update(members)
	b2.Receive(time.Now(), "b3", elect.Message{Kind: elect.LeaderMissing, Group: placement.VolatileGroup(4), Name: "b3"})
	b2.Receive(time.Now(), "b3", elect.Message{Kind: elect.LeaderMissing, Group: placement.VolatileGroup(1), Name: "b3"})
	links := slices.Collect(maps.Keys(b2.mu.routes))
	if len(links) != 1 || links[0] != (brokenRoute{"b3", "b4"}) {
		t.Errorf("the cut links are %v, want only b3 to b4", links)
	}
}
