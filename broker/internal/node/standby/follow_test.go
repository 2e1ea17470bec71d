package standby

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/model/memberlist"
)

func TestAStandbyAppliesOnlyUpToACutThatItsDiskHas(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.receive(3, 3)
		b.expectCut("after a restart", 2, 2)
		b.name(cutAt(3, 3))
		b.expectCut("after a new cut", 3, 3)
		b.name(cutAt(5, 5))
		b.receive(6, 4)
		b.expectCut("while an entry is missing", 3, 3)
		b.receive(6, 6)
		b.expectCut("once that entry has come", 5, 5)
		b.name(cutAt(6, 6, 1))
		b.expectCut("while a group is missing", 5, 5)
	})
}

func TestACutWaitsForTheEntriesThatItNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.receive(4, 4)
		b.name(needing(cutAt(3, 3), 4, 5))
		b.expectCut("while a needed entry is missing", 2, 2)
		b.receive(5, 5)
		b.expectCut("once that entry has come", 3, 3)
	})
}

func TestANewStandbysFirstCutIncludesAllThatItHasApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startStandby(t, Record{})
		b.name(cutAt(2, 2)) // Its entries are missing, so the standby asks for the next cut before it takes this one.
		b.receive(4, 4)
		b.name(cutAt(3, 3)) // The standby has asked for this one before it stopped applying.
		if cut := b.stored().Cut; cut != nil {
			t.Fatalf("BROKEN PROMISE: the standby has applied 4 entries, and takes the cut %v", cut.Positions)
		}
		b.receive(6, 6)
		b.name(cutAt(5, 5))
		b.expectCut("after a later cut", 5, 5)
	})
}

func TestAnIdleStandbyRarelyWritesItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		written := cutAt(2, 2)
		b.name(written)
		<-time.After(time.Second)
		latest := cutAt(2, 2)
		b.name(latest)
		if stored, reported := b.stored().Cut.At, b.ownReport().CompleteUpTo; !stored.Equal(written.At) || !reported.Equal(latest.At) {
			t.Errorf("the disk has the time %v and the report %v, want %v and %v", stored, reported, written.At, latest.At)
		}
	})
}

func TestALateStandbyKeepsFewCutsAndStillAdvances(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		for index := range uint64(3 * maxPending) {
			b.name(cutAt(3+index, 3+index))
		}
		if n := len(b.mu.pending); n > maxPending {
			t.Errorf("%d cuts wait, want at most %d", n, maxPending)
		}
		b.receive(3, 3)
		b.expectCut("once the oldest cut is complete", 3, 3)
	})
}

func TestAStandbyStopsIfItCanNotWriteItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.receive(3, 3)
		b.disk.FailNextSync()
		b.name(cutAt(3, 3))
		if limit := b.CommitLimit(1); limit != 2 || b.Life.Failure() == nil {
			t.Errorf("the limit is %d and the failure is %v, want 2 and a failure", limit, b.Life.Failure())
		}
	})
}

func TestASwitchRemovesTheCutBeforeTheStandbyJoins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.changeMembers(func(m *memberlist.Members) { m.Named("s1").Switches = true })
		synctest.Wait()
		b.receive(4, 4)
		if cut, applied := b.stored().Cut, b.replicas.Get(1).status().Applied.Index; cut != nil || applied != 4 || b.Layout.StandsBy() {
			t.Errorf("the broker has the cut %v and has applied %d, want an active broker without a cut at 4", cut, applied)
		}
	})
}
