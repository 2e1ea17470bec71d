package raftgroup

import (
	"slices"
	"testing"
	"time"
)

// calmElections allows quiescence unless the test sets the field "busy".
type calmElections struct {
	busy bool
	told []string
}

func (e *calmElections) AfterRound(bool)           {}
func (e *calmElections) MayQuiesce(time.Time) bool { return !e.busy }
func (e *calmElections) Quiesced(time.Time)        { e.told = append(e.told, "quiesced") }
func (e *calmElections) Roused(time.Time)          { e.told = append(e.told, "roused") }

func (e *calmElections) StandIn(time.Duration) (end func()) {
	e.told = append(e.told, "stands in")
	return func() { e.told = append(e.told, "ended") }
}

// quiescentLoop returns a leader's loop that has become quiescent.
func quiescentLoop(t *testing.T) (*loopUnderTest, *calmElections) {
	t.Helper()
	u := newLoopUnderTest(t, Config{Clustered: true})
	e := &calmElections{}
	u.SetElections(e)
	u.pass(2 * quietTicks)
	if !u.Quiescent() || !slices.Equal(e.told, []string{"quiesced"}) {
		t.Fatalf("Quiescent is %t and the elector saw %q, want true and [quiesced]", u.Quiescent(), e.told)
	}
	e.told, u.consensus.calls = nil, nil
	return u, e
}

// pass runs the loop for the given number of TickIntervals.
func (u *loopUnderTest) pass(ticks int) {
	for range ticks {
		u.clock = u.clock.Add(TickInterval)
		if u.clock.Sub(u.ticked) >= u.tickInterval() {
			u.ticked = u.clock
			u.Tick()
		}
		u.Round()
	}
}

func TestIdleLoopStopsTicking(t *testing.T) {
	u, _ := quiescentLoop(t)
	u.pass(100)
	if slices.Contains(u.consensus.calls, "tick") || slices.Contains(u.consensus.calls, "paused") {
		t.Errorf("the consensus got the calls %q, want no tick and no pause", u.consensus.calls)
	}
	if !u.BarrierPending() {
		t.Error("BarrierPending = false, want true: no mirror has confirmed the leadership for 5 s, so the leader must not deliver")
	}
}

func TestPendingWorkKeepsLoopTicking(t *testing.T) {
	for name, begin := range map[string]func(*loopUnderTest, *calmElections){
		"a submission without its quorum": func(u *loopUnderTest, _ *calmElections) { u.submit(1, atMajority, false) },
		"an election":                     func(_ *loopUnderTest, e *calmElections) { e.busy = true },
		"a timer that is due":             func(u *loopUnderTest, _ *calmElections) { u.machine.(*completingMachine).due = u.clock },
	} {
		t.Run(name, func(t *testing.T) {
			u := newLoopUnderTest(t, Config{Clustered: true})
			e := &calmElections{}
			u.SetElections(e)
			begin(u, e)
			u.pass(2 * quietTicks)
			if u.Quiescent() {
				t.Error("the loop is quiescent, want it to keep ticking")
			}
		})
	}
}

// Another broker may have been elected while the loop was quiescent. So after a leader is roused
// (woken up), a majority must confirm its leadership. Until then it delivers nothing, and confirms no
// publish whose ack quorum is below a majority. This proof of leadership needs no log entry.
func TestARousedLeaderProvesThatItLeads(t *testing.T) {
	u, e := quiescentLoop(t)
	u.consensus.confirms[atLeader] = 1
	u.Call(func() {})
	u.submit(1, atLeader, true)
	u.expect()
	if !slices.Equal(e.told, []string{"roused"}) || !u.BarrierPending() {
		t.Errorf("the elector saw %q and BarrierPending is %t, want [roused] and true", e.told, u.BarrierPending())
	}
	u.consensus.readConfirmed, u.consensus.silent = 1, false
	u.expect("1 early")
	if u.BarrierPending() || len(u.consensus.proposals) != 1 {
		t.Errorf("BarrierPending is %t with %d proposals, want false and 1", u.BarrierPending(), len(u.consensus.proposals))
	}
}

func TestReadOnlyCallLeavesLoopQuiescent(t *testing.T) {
	u, _ := quiescentLoop(t)
	looked := false
	u.CallReadOnly(func() { looked = true })
	u.Round()
	if !looked || !u.Quiescent() {
		t.Errorf("the call ran: %t, the loop is quiescent: %t; want both", looked, u.Quiescent())
	}
	u.CallReadOnly(func() {})
	u.Call(func() {})
	u.Round()
	if u.Quiescent() {
		t.Error("a call did not rouse the loop")
	}
}

func TestQuiescentLoopWakesForTimer(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.machine.(*completingMachine).due = u.clock.Add(time.Minute + 3*TickInterval/2)
	for u.pass(30); u.Quiescent(); u.pass(1) {
	}
	if late := u.clock.Sub(u.machine.(*completingMachine).due); late > TickInterval {
		t.Errorf("the loop woke %v after its timer was due, want at most one tick", late)
	}
}
