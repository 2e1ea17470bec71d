package bridge

import (
	"context"
	"errors"
	"testing"
)

func TestTheStoredBoundStaysAheadOfTheFlaggedMessages(t *testing.T) {
	q, b := newQueue("jobs", false, Counts{Twice: 7}), new(Bridges)
	b.mu.queues = []*queue{q}
	var stored Counts
	commits := 0
	store := func(_ context.Context, name string) error {
		stored, _ = b.ToStore(name)
		commits++
		return nil
	}
	if q.reserve(t.Context(), func(context.Context, string) error { return errors.New("no majority") }, 0) == nil {
		t.Fatal("expected an error if the bound is not stored")
	}
	for flagged := range uint64(10_000) {
		if err := q.reserve(t.Context(), store, flagged); err != nil || stored.Twice < 7+flagged+prefetch {
			t.Fatalf("after %d flagged messages: got the bound %d and the error %v, want room for a prefetch", flagged, stored.Twice, err)
		}
		q.mu.status.Twice++
	}
	if commits > 20 {
		t.Errorf("got %d commits, want at most 20", commits)
	}
	q.release()
	if counts, _ := b.ToStore("jobs"); counts.Twice != 10_007 {
		t.Errorf("got the bound %d after the release, want the live count 10007", counts.Twice)
	}
}

// Regression: each change between bridge and drain retried a message that can't pass, until the old
// broker dropped the message at its delivery limit.
func TestChangesOfTheModeResumeABridgeOnlyTwice(t *testing.T) {
	q, resumed := newQueue("q", false, Counts{}), 0
	for range 10 {
		for _, mode := range []Mode{DrainForward, Forward} {
			if q.haltedAt == 0 {
				q.haltedAt, q.halts = 20, q.halts+1
			}
			q.setMode(mode)
			if q.haltedAt == 0 {
				resumed++
			}
		}
	}
	if resumed != 2 {
		t.Errorf("the bridge resumed %d times, want 2", resumed)
	}
}

func TestAnInterruptedWorkerSaysWhatHappened(t *testing.T) {
	if got := problemOf(context.Canceled); got != "the bridge was interrupted, and tries again" {
		t.Errorf("the problem is %q, want one that names the bridge", got)
	}
}
