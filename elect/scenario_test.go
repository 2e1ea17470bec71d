package elect

import (
	"flag"
	"slices"
	"testing"
	"time"

	"go.etcd.io/raft/v3"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

// leaderless runs the simulation until a node other than the given one leads. It returns the time
// taken and the new leader.
func (w *world) leaderless(gone *node) (time.Duration, *node) {
	w.t.Helper()
	began := w.now
	for range 10_000 {
		w.step()
		if l := w.leader(); l != nil && l != gone {
			return w.now.Sub(began), l
		}
	}
	w.fatalf("no new leader within 10 s")
	return 0, nil
}

// best returns the most caught-up running node, excluding the given one.
func (w *world) best(but *node) *node {
	var best *node
	for _, n := range w.nodes {
		if n != but && n.state == runs && (best == nil || n.last.Compare(best.last) > 0) {
			best = n
		}
	}
	return best
}

// others returns the running nodes, excluding the given one.
func (w *world) others(but *node) []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return n == but || n.state != runs })
}

// steady runs the simulation for the given duration, and checks that the given node stays the leader.
func (w *world) steady(l *node, d time.Duration) {
	w.t.Helper()
	term := l.term
	for end := w.now.Add(d); w.now.Before(end); {
		w.step()
		if w.leader() != l || l.term != term {
			w.fatalf("%s was deposed as leader of term %d, want it to keep leading", l.name, term)
		}
	}
}

var scenarioSeeds = flag.Int("elect.seeds", 2, "seeds of each long scenario")

func TestLeaderlessTimeIsBounded(t *testing.T) {
	cases := []struct {
		what   string
		quorum int
		event  func(w *world, leader *node)
		limit  time.Duration
		reason Reason
	}{
		{"the leader is killed", 0, (*world).kill, 150 * millisecond, Gone},
		{"the leader is paused", 0, (*world).pause, 550 * millisecond, Silent},
		{"the leader is cut off", 0, (*world).isolate, 550 * millisecond, Silent},
		{"the leader's disk hangs", 0, func(_ *world, l *node) { l.hung = true }, 850 * millisecond, Silent},
		{"the leader is stopped as planned", 0, func(w *world, l *node) { l.elector.HandOver(w.now) }, 100 * millisecond, HandedOver},
		{"an operator transfers leadership", 0, func(w *world, l *node) {
			w.check(l.elector.TransferTo(w.now, w.others(l)[1].name))
		}, 100 * millisecond, Ordered},
		{"the leader is killed, quorum 2", 2, (*world).kill, 200 * millisecond, Gone},
		{"the leader is paused, quorum 2", 2, (*world).pause, 600 * millisecond, Silent},
	}
	for _, c := range cases {
		for _, size := range []int{3, 5} {
			if c.quorum > 0 && size == 3 {
				continue // With 3 brokers, a quorum of 2 is a majority.
			}
			var took []time.Duration
			for seed := range uint64(testsupport.Size(*scenarioSeeds, 1)) {
				w := newWorld(t, seed+1, size, c.quorum)
				old := w.settle()
				w.steady(old, 2*time.Second)
				w.onLeader = func(n *node, p Promotion) {
					if p.From != old.name || p.Reason != c.reason || !p.Clean {
						w.fatalf("%s: the promotion is %+v, want a clean one from %s with reason %v", c.what, p, old.name, c.reason)
					}
				}
				c.event(w, old)
				d, l := w.leaderless(old)
				if d > c.limit {
					w.fatalf("%s: the election took %v, want at most %v", c.what, d, c.limit)
				}
				if best := w.best(old); l.last.Index < best.last.Index {
					w.fatalf("%s was promoted at log position %v, although %s is ahead, at position %v", l.name, l.last, best.name, best.last)
				}
				took = append(took, d)
			}
			slices.Sort(took)
			t.Logf("%s, %d brokers: median %v, worst %v", c.what, size, took[len(took)/2], took[len(took)-1])
		}
	}
}

func TestAPausedLeaderComesBackAsAMirror(t *testing.T) {
	w := newWorld(t, 1, 3, 0)
	old := w.settle()
	w.pause(old)
	w.run(25 * time.Second)
	w.resume(old)
	w.step()
	if old.elector.Leads() {
		t.Error("Leads still returns true on the old leader after it heard of its successor")
	}
	w.run(200 * millisecond)
	if old.role == raft.StateLeader {
		t.Error("the old leader has not stepped down")
	}
	if l := w.settle(); l == old {
		t.Error("the old leader regained leadership at once")
	}
}

func TestALeaderThatIsPartitionedStepsDownAndFollowsAfterHealing(t *testing.T) {
	w := newWorld(t, 1, 3, 0)
	old := w.settle()
	w.isolate(old)
	w.run(2 * time.Second)
	if old.role == raft.StateLeader {
		t.Error("the partitioned leader still leads after 2 s")
	}
	_, l := w.leaderless(old)
	clear(w.cut)
	w.steady(l, 5*time.Second)
}

func TestOnePartitionedMirrorCannotDeposeTheLeader(t *testing.T) {
	for _, size := range []int{3, 5} {
		for seed := range uint64(testsupport.Size(*scenarioSeeds, 1)) {
			w := newWorld(t, seed+1, size, 0)
			l := w.settle()
			deaf := w.others(l)[0]
			w.cut[[2]int{l.id, deaf.id}] = true
			w.steady(l, 20*time.Second)
			if deaf.elector.Status().Round == 0 {
				t.Error("the partitioned mirror opened no election round")
			}
			w.tell(deaf, l.name, false, 0) // The mirror's backbone now also reports the leader as down.
			w.steady(l, 5*time.Second)
			clear(w.cut)
			w.steady(l, 5*time.Second)
			if deaf.elector.Status().Leader != l.name {
				t.Error("the mirror does not follow the leader after the link healed")
			}
		}
	}
}

func TestALostMirrorChangesNothing(t *testing.T) {
	for _, event := range []func(*world, *node){(*world).kill, (*world).pause, (*world).isolate} {
		w := newWorld(t, 1, 3, 0)
		l := w.settle()
		mirror := w.others(l)[0]
		event(w, mirror)
		w.steady(l, 10*time.Second)
		clear(w.cut)
		w.resume(mirror)
		w.start(mirror)
		w.steady(l, 5*time.Second)
	}
}

func TestSecondBestMirrorCampaignsIfTheBestCannotWin(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed+1, 5, 0)
		old := w.settle()
		w.run(time.Second)
		w.kill(old)
		// The best mirror's vote requests are lost. The other mirrors still learn its log position,
		// because positions are sent over another connection.
		mute := w.others(old)[0]
		w.mute = mute
		took, l := w.leaderless(old)
		if l == mute || took > 400*millisecond {
			w.fatalf("%s leads after %v, want a mirror other than the muted one within 400ms", l.name, took)
		}
	}
}

func TestElectionSucceedsWithSlowDisks(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed+1, 3, 0)
		w.fsync = [2]time.Duration{80 * millisecond, 200 * millisecond}
		old := w.settle()
		w.run(2 * time.Second)
		w.kill(old)
		if took, _ := w.leaderless(old); took > 1500*millisecond {
			w.fatalf("the election took %v, want at most 1.5s", took)
		}
	}
}

func TestStoppingBrokerDoesNotRegainLeadership(t *testing.T) {
	w := newWorld(t, 1, 3, 0)
	old := w.settle()
	old.elector.HandOver(w.now)
	w.run(time.Second)
	if !old.elector.HandedOver() {
		t.Fatal("the stopping broker still leads")
	}
	for _, n := range w.others(old) {
		w.kill(n)
		w.run(time.Second)
		w.start(n)
		l := w.settle()
		if l == old {
			w.fatalf("%s regained leadership although it is stopping", l.name)
		}
	}
}

// The leader's process may exit first, while the other brokers still have work to finish.
func TestGroupKeepsALeaderWhileAllBrokersStop(t *testing.T) {
	for seed := uint64(1); seed <= 20; seed++ {
		w := newWorld(t, seed, 3, 0)
		w.settle()
		w.run(time.Second)
		for _, n := range w.nodes {
			n.elector.HandOver(w.now)
		}
		w.run(200 * millisecond)
		last := w.leader()
		if last == nil {
			w.fatalf("the group has no leader")
		}
		w.kill(last)
		if took, l := w.leaderless(last); took > 300*millisecond {
			w.fatalf("%s leads after %v, want at most 300ms", l.name, took)
		}
	}
}

func TestGroupStartsOnceAMajorityIsUp(t *testing.T) {
	w := newWorld(t, 1, 5, 0)
	w.kill(w.nodes[0])
	w.kill(w.nodes[3])
	l := w.settle()
	if w.now.Sub(time.Unix(1_000_000, 0)) > time.Second {
		t.Errorf("%s leads only at %v, want a leader within 1s", l.name, w.now)
	}
	w.kill(w.nodes[1])
	w.run(10 * time.Second)
	if l := w.leader(); l != nil {
		t.Errorf("%s leads without a majority", l.name)
	}
	w.start(w.nodes[0])
	began := w.now
	l = w.settle()
	if w.now.Sub(began) > time.Second {
		t.Errorf("%s leads after %v, want at most 1s", l.name, w.now.Sub(began))
	}
}

func TestAQuorumBelowAMajorityWaitsForPositions(t *testing.T) {
	for seed := range uint64(20) {
		w := newWorld(t, seed+1, 5, 2)
		old := w.settle()
		w.run(time.Second)
		held := w.onlyAt(old)
		w.pause(held)
		w.kill(old)
		w.run(4 * time.Second)
		if l := w.leader(); l != nil {
			w.fatalf("%s was elected although the log position of %s was unknown", l.name, held.name)
		}
		w.resume(held)
		began := w.now
		for w.leader() == nil {
			w.step()
		}
		if l := w.leader(); l != held || w.now.Sub(began) > 700*millisecond || w.unclean > 0 {
			w.fatalf("%s leads after %v, with %d unclean promotions; want the best mirror within 700ms and no unclean promotion", l.name, w.now.Sub(began), w.unclean)
		}
	}
}

func TestAFenceTimeoutEndsInAnUncleanPromotion(t *testing.T) {
	w := newWorld(t, 1, 5, 2)
	old := w.settle()
	w.run(time.Second)
	w.kill(w.others(old)[0])
	w.kill(old)
	took, l := w.leaderless(old)
	if took < 5*time.Second || took > 6*time.Second || w.unclean != 1 {
		t.Errorf("%s leads after %v, with %d unclean promotions, want 5 to 6s and one unclean promotion", l.name, took, w.unclean)
	}
	if _, unclean := l.promoted.Counts(); unclean != 1 {
		t.Error("the leader's history should have one unclean promotion")
	}
	w.run(time.Second)
	for _, n := range w.others(l) {
		if _, unclean := n.promoted.Counts(); unclean != 1 {
			t.Errorf("the history of %s should have one unclean promotion", n.name)
		}
	}
}

// onlyAt lets the leader replicate to only one mirror for half a second, and returns that mirror.
func (w *world) onlyAt(leader *node) *node {
	held := w.others(leader)[3]
	for _, n := range w.others(leader) {
		w.slow[n.id] = n != held
	}
	w.run(500 * millisecond)
	return held
}

func TestStoppingBrokerLeadsIfItHasTheOnlyCompleteLog(t *testing.T) {
	w := newWorld(t, 1, 5, 2)
	old := w.settle()
	w.run(time.Second)
	held := w.onlyAt(old)
	held.elector.HandOver(w.now)
	w.kill(old)
	if took, l := w.leaderless(old); l != held || took > 200*millisecond {
		w.fatalf("%s leads after %v, want the best mirror within 200ms", l.name, took)
	}
	clear(w.slow)
	w.run(500 * millisecond)
	if l := w.leader(); l == nil || l == held || w.unclean > 0 {
		w.fatalf("the leader is %v, with %d unclean promotions; want a leader that is not stopping and no unclean promotion", l, w.unclean)
	}
}

func TestFenceTimeoutSkipsUnelectableBestMirror(t *testing.T) {
	w := newWorld(t, 1, 5, 2)
	old := w.settle()
	w.run(time.Second)
	held := w.onlyAt(old)
	w.mute = held // The others learn this mirror's log position, but the mirror cannot be elected.
	w.kill(old)
	took, l := w.leaderless(old)
	if l == held || took < 5*time.Second || took > 6*time.Second || w.unclean != 1 {
		w.fatalf("%s leads after %v, with %d unclean promotions; want an unmuted mirror after 5 to 6s and one unclean promotion", l.name, took, w.unclean)
	}
}

func TestLeadershipTransferFreesAFencedMirror(t *testing.T) {
	w := newWorld(t, 1, 5, 2)
	l := w.settle()
	w.run(time.Second)
	mirror, term := w.others(l)[0], l.term
	// The mirror joins an election round in which a majority has lost contact with the leader. The
	// other mirrors then hear from the leader again.
	for _, from := range w.others(l)[1:3] {
		w.cut[[2]int{l.id, mirror.id}] = true
		mirror.elector.Receive(w.now, from.name, Message{Kind: LeaderMissing, Group: 7, Term: term, Round: term + 1, Last: from.last})
	}
	w.run(350 * millisecond)
	for _, from := range w.others(l)[1:3] {
		mirror.elector.Receive(w.now, from.name, Message{Kind: LeaderMissing, Group: 7, Term: term, Round: term + 1, Last: from.last})
	}
	w.act(mirror)
	clear(w.cut)
	if mirror.fenced != term+1 {
		t.Fatalf("the mirror is fenced at term %d, want %d", mirror.fenced, term+1)
	}
	w.run(3 * time.Second)
	if next := w.settle(); next.term <= term || mirror.elector.Status().Leader != next.name {
		t.Errorf("%s leads term %d, and the mirror has status %+v, want it to follow a leader of a later term", next.name, next.term, mirror.elector.Status())
	}
	promotions := w.leader().promoted.Promotions()
	if p := promotions[len(promotions)-1]; p.Reason != Unstuck {
		t.Errorf("the last promotion is %+v, want reason Unstuck", p)
	}
}

func TestLeadershipComesBackToThePreferredBroker(t *testing.T) {
	w := newWorld(t, 1, 3, 0)
	first := w.settle()
	if first != w.nodes[0] {
		t.Fatalf("%s leads, want the preferred broker when positions are equal", first.name)
	}
	w.run(time.Second)
	w.kill(first)
	_, second := w.leaderless(first)
	w.run(2 * time.Second)
	w.start(first)
	w.steady(second, 7*time.Second)
	w.run(4 * time.Second)
	if l := w.settle(); l != first {
		t.Fatalf("%s leads, want the preferred broker", l.name)
	}
	w.steady(first, 20*time.Second)
	for _, n := range w.nodes {
		promotions := n.promoted.Promotions()
		if p := promotions[len(promotions)-1]; p.Reason != Balanced || p.From != second.name || p.Leaderless > 100*millisecond {
			t.Errorf("%s reports %+v, want a balancing transfer from the second leader within 100ms", n.name, p)
		}
	}
}
