package raftgroup

import (
	"slices"
	"testing"
	"time"
)

func TestCopyingALargeEntryIsNoLongPause(t *testing.T) {
	ops := make([]byte, leastLargeEntry)
	for took, wantsTerm := range map[time.Duration]bool{
		electionTimeout + CopyTime(len(ops))/2: true,
		electionTimeout + CopyTime(len(ops))*2: false,
	} {
		u, elections := newLoopUnderTest(t, Config{Clustered: true}), &calmElections{busy: true}
		u.SetElections(elections)
		u.consensus.onPropose = func() { u.clock, u.consensus.onPropose = u.clock.Add(took), nil }
		u.Submit(&Submission{Ops: ops, KeepOps: true, Session: 1})
		u.Round()
		if leads := u.consensus.term != 0; leads != wantsTerm || !u.BarrierPending() {
			t.Errorf("after %v, the broker leads: %t, and awaits a barrier: %t; want %t and true", took, leads, u.BarrierPending(), wantsTerm)
		}
		if want := []string{"stands in", "ended"}; !slices.Equal(elections.told, want) {
			t.Errorf("the elections were told %q, want %q", elections.told, want)
		}
	}
}

// Regression: each round copied the submission anew, while an earlier large entry awaited its commit.
func TestALargeEntryIsBuiltOnlyWhenItIsAccepted(t *testing.T) {
	u := newLoopUnderTest(t, Config{})
	u.Submit(&Submission{Ops: make([]byte, MaxBatchBytes), KeepOps: true, Session: 1})
	for want, isFull := range []bool{true, false} {
		u.consensus.isFull = isFull
		u.Round()
		if got := len(u.consensus.proposals); got != want {
			t.Errorf("the consensus is full: %t; got %d proposals, want %d", isFull, got, want)
		}
	}
}

func TestAPooledBufferFitsItsMessage(t *testing.T) {
	for _, size := range []int{MaxBatchBytes + 1, MaxPooledOps, 2 * MaxPooledOps, MaxPooledOps + 1, maxPooledLarge + 1} {
		b := TakeOpsFor(size)
		if len(b) > 0 || cap(b) < size || cap(b) > size+size/4+largeSlack {
			t.Errorf("the buffer for %d bytes has the length %d and the capacity %d", size, len(b), cap(b))
		}
		GiveOps(append(b, 1))
		if small := TakeOps(); cap(small) > MaxPooledOps {
			t.Errorf("a small submission has got a buffer of %d bytes", cap(small))
		}
	}
}
