package metadata

import (
	"context"
	"testing"
	"testing/synctest"
)

// blockedPublisher is a broker whose client never finishes its publish.
type blockedPublisher struct{ Observer }

func (blockedPublisher) OnRelocated(ctx context.Context, _ uint64) {
	<-ctx.Done()
}

func TestABindStaysUnflushedWhileAPublishIsInFlight(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newLonelyStore(t)
		s.Histories.observer = blockedPublisher{}
		if got := s.Flushes.flushedUpTo(4); got != 4 {
			t.Errorf("without a bind, the broker has flushed up to %d, want the applied index 4", got)
		}
		s.Histories.bound(5, nil)
		s.Histories.bound(8, nil)
		if got := s.Flushes.flushedUpTo(9); got != 4 {
			t.Errorf("after binds at 5 and 8, the broker has flushed up to %d, want 4", got)
		}
	})
}
