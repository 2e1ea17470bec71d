package standby

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mirrormq/mirrormq/internal/testsupport"
)

func (b *testBroker) beginCatchUp() {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.t.Context(), time.Second)
	defer cancel()
	_, err := b.BeginCatchUp(ctx, 1)
	testsupport.Must(b.t, err)
}

// expectSaved checks that the disk can give group 1 at the cut 2.
func (b *testBroker) expectSaved(when string) {
	b.t.Helper()
	synctest.Wait()
	state, err := ReadSaved(b.Data, 1, io.ReadAll)
	if r := b.stored(); string(state) != "2" || r.Cut.Of(1).Index != 2 || len(r.Saved) != 1 || !b.HasSaved(1) {
		b.t.Fatalf("BROKEN PROMISE: %s, the groups %v are saved with the state %q (error: %v), want group 1 at 2", when, r.Saved, state, err)
	}
}

func TestOnlyACutFromAfterATransferEndsACatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.name(cutAt(3, 3))
		b.beginCatchUp()
		b.receive(4, 4)
		b.expectSaved("after a cut from before the transfer")
		b.name(cutAt(4, 4))
		b.name(cutAt(4, 4))
		b.expectSaved("after a cut during the transfer")
		b.EndCatchUp()
		b.name(cutAt(4, 4))
		b.expectSaved("after a late answer")
		b.name(cutAt(4, 4))
		b.expectCut("after a cut that follows the transfer", 4, 4)
		if _, err := ReadSaved(b.Data, 1, io.ReadAll); err == nil || b.HasSaved(1) {
			t.Error("the saved state is still there, want it gone")
		}
	})
}

// The standby releases the saved state's bodies as soon as its record in memory no longer lists the group.
func TestACatchUpOfAnIdleGroupEndsOnTheDiskToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.beginCatchUp()
		b.EndCatchUp()
		b.name(cutAt(2, 2))
		b.name(cutAt(2, 2))
		if saved := b.stored().Saved; b.HasSaved(1) || len(saved) > 0 {
			t.Errorf("the disk lists the saved groups %v, want none", saved)
		}
	})
}

func TestASecondTransferKeepsTheFirstSavedState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.beginCatchUp()
		r := b.replicas.Get(1)
		r.do(func() error { return r.Apply(1, 9, nil) }) // This stands for the transfer's checkpoint.
		b.EndCatchUp()
		b.beginCatchUp()
		b.expectSaved("in the second transfer")
	})
}

func TestATransferWaitsUntilItsGroupHasReachedTheCut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startStandby(t, Record{Cut: cutAt(2, 2)})
		b.receive(2, 1)
		go b.beginCatchUp()
		synctest.Wait()
		b.receive(2, 2)
		b.expectSaved("after the replay")
	})
}

// A checkpoint that replaces the log discards the entries above the log's commit index.
func TestTheLogLearnsOfTheCutBeforeATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.receive(5, 5)
		b.name(needing(cutAt(3, 2), 4, 4))
		b.beginCatchUp()
		b.expectSaved("beside the entries that the cut needs")
		if state, _ := b.Log.HardState(1); state.Commit != 4 {
			t.Errorf("BROKEN PROMISE: the log's commit index is %d, want the cut's need 4", state.Commit)
		}
	})
}

func TestNothingChangesAStandbyAfterItsPromotion(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := startCompleteStandby(t)
		b.receive(3, 3)
		testsupport.Must(t, b.conclude(func(r Record) (Record, error) { return Record{Cut: r.Cut, Promoted: twoSites()}, nil }))
		b.name(cutAt(3, 3))
		b.expectCut("after the promotion", 2, 2)
		_, err := b.BeginCatchUp(t.Context(), 1)
		testsupport.ExpectError(t, "a transfer", err, errOver)
		testsupport.ExpectError(t, "a switch", b.conclude(func(Record) (Record, error) { return Record{}, nil }), errOver)
	})
}
