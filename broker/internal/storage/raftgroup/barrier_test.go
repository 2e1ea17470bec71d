package raftgroup

import (
	"slices"
	"testing"

	"github.com/mirrormq/mirrormq/internal/host/pause"
	"github.com/mirrormq/mirrormq/replicate"
)

func TestALeaderStepsDownAfterALongPauseBeforeAnythingElse(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.submit(1, atLeader, true)
	u.consensus.confirms[atLeader] = 0
	u.clock = u.clock.Add(electionTimeout)
	u.expect()
	if slices.Contains(u.consensus.calls, "paused") {
		t.Fatal("the leader stepped down after less than an election timeout")
	}
	u.consensus.calls = nil
	u.Notify(replicate.Completion{})
	u.consensus.confirms[atLeader] = 1
	u.clock = u.clock.Add(electionTimeout + 1)
	u.expect("1 not leader")
	if want := []string{"paused", "completed", "advance"}; !slices.Equal(u.consensus.calls, want) {
		t.Errorf("the consensus got the calls %q, want %q", u.consensus.calls, want)
	}

	u = newLoopUnderTest(t, Config{})
	u.clock = u.clock.Add(2 * electionTimeout)
	u.consensus.calls = nil
	u.Tick()
	if want := []string{"paused", "tick"}; !slices.Equal(u.consensus.calls, want) {
		t.Errorf("the consensus got the calls %q, want %q", u.consensus.calls, want)
	}
}

// A pause of the process can also begin in the middle of a round (one iteration of the loop).
func TestNothingIsConfirmedAfterAPauseWithinARound(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.submit(1, atLeader, true)
	u.consensus.confirms[atLeader] = 1
	u.Call(func() { u.clock = u.clock.Add(2 * electionTimeout) })
	u.expect()
	u.expect("1 not leader")
}

// A paused leader may have been deposed without knowing it. Until a majority confirms its
// leadership, it must not deliver messages, and must not confirm publishes whose ack quorum is less
// than a majority.
func TestALeaderSubmitsABarrierAfterAPause(t *testing.T) {
	u := newLoopUnderTest(t, Config{Clustered: true})
	u.submit(1, atLeader, true)
	u.expect()
	if u.BarrierPending() {
		t.Error("a barrier is pending although there was no pause")
	}
	u.clock = u.clock.Add(pause.Threshold + 1)
	u.consensus.confirms[atLeader] = 1
	u.expect()
	if !u.BarrierPending() {
		t.Error("no barrier is pending after a pause")
	}
	if n := len(u.consensus.proposals); n != 2 {
		t.Errorf("got %d proposals, want 2", n)
	}
}

// A leader also needs a barrier when most mirrors have not answered for a while.
func TestALeaderSubmitsABarrierWhenItsLeaseRunsOut(t *testing.T) {
	u := newLoopUnderTest(t, Config{Clustered: true})
	u.submit(1, atLeader, true)
	u.consensus.silent = true
	u.consensus.confirms[atLeader] = 1
	u.expect()
	if !u.BarrierPending() {
		t.Error("no barrier is pending after the lease ran out")
	}
	u.expect()
	if n := len(u.consensus.proposals); n != 2 {
		t.Errorf("got %d proposals, want 2", n)
	}
	u.consensus.silent = false
	u.consensus.commit = 2
	u.expect("1 done")
	if u.BarrierPending() {
		t.Error("the barrier is still pending after its commit")
	}
}

// A recovered group commits on its survivor's disk, long before it has the replicas for a confirm.
func TestABarrierDoesNotWaitForMissingReplicas(t *testing.T) {
	u := newLoopUnderTest(t, Config{Clustered: true})
	u.consensus.confirms[replicate.QuorumMajority] = 0
	u.expect()
	u.clock = u.clock.Add(pause.Threshold + 1)
	u.expect()
	u.consensus.commit = 1
	u.expect()
	if len(u.consensus.proposals) != 1 || u.BarrierPending() {
		t.Errorf("a barrier is pending after the commit of %d proposals, want one barrier that has passed", len(u.consensus.proposals))
	}
}
