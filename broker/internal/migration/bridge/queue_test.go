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
